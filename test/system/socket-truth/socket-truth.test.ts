/** The seed that CI runs. It has an IPv4 address on a LAN, and every kind of disturbance. */
import { describe } from "vitest";
import { chosenSeeds, testSeeds } from "./suite.ts";

describe("events, baton flows and LookupFlows agree with the sockets outside gaps (T1, T2, T3)", () => {
  testSeeds("truth", chosenSeeds("15"));
});
