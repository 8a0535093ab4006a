/** Further seeds of the test in test/system/socket-truth, other than that of CI. */
import { describe } from "vitest";
import { chosenSeeds, testSeeds } from "../../system/socket-truth/suite.ts";

describe("events, baton flows and LookupFlows agree with the sockets outside gaps", () => {
  testSeeds("truths", chosenSeeds("1,2,7,101-150"));
});
