import { expect, it } from "vitest";
import { expectedShortfall } from "../../../../src/core/serving/judge.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";
import { hostWith } from "./hosts.ts";

it("an evacuation ranks a deferred check after one that will pass, and before one that will fail (R29)", () => {
  const destination = { address: ip("10.0.1.100"), isPublic: true };
  const at = (...listeners: string[]): number =>
    expectedShortfall(hostWith(listeners), destination, ip("10.0.1.12"), {
      ports: ["tcp/25", "tcp/8080"],
      checks: ["tcp:8080"],
    });
  const deferred = at("tcp/25 0.0.0.0", "tcp/8080 10.0.1.12");
  expect(deferred).toBeGreaterThan(at("tcp/8080 0.0.0.0"));
  expect(deferred).toBeLessThan(at("tcp/25 0.0.0.0"));
});
