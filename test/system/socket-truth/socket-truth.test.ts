/** The seeds that CI runs. They have each kind of address and each family, with and without containers and a firewall. */
import { describe } from "vitest";
import { chosenSeeds, testSeeds } from "./suite.ts";

describe("events, baton flows and LookupFlows agree with the sockets outside gaps (T1, T2, T3)", () => {
  testSeeds("truth", chosenSeeds("1,2,15"));
});
