import { expect, test } from "vitest";
import { objectionsTo } from "../../../services/cli/members/decommission.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import type { MemberView } from "../../../src/core/api/views.ts";
import { agentShardsOf } from "../../../src/core/status/duties.ts";

test("a removal warns of an offline agent, and of clients that fail since the drain (V12)", () => {
  const evidence = { address: "10.0.1.100", target: "vm-b", ports: ["tcp/80"] } as const;
  const instance = { name: "vm-a", connected: true };
  expect(objectionsTo({ ...instance, movedClients: [{ ...evidence, outcome: "served" }] })).toEqual([]);
  expect(objectionsTo({ ...instance, connected: false, movedClients: [{ ...evidence, outcome: "refused" }] })).toEqual([
    expect.stringMatching(/^The agent of vm-a is offline/),
    expect.stringMatching(/^Since its drain, vm-b refuses new clients of 10.0.1.100/),
  ]);
});

test.each([
  ["ready", { leaving: 5, staying: 0 }],
  ["closed", { leaving: 0, staying: 5 }],
])(
  "a removal counts the shards that the agent has or still answers for, beside a member that is %s",
  (hosting, counts) => {
    const services = ["vm-a", "vm-b"].map((name) => ({ name, role: "hosted-tracker", address: "", state: "ready" }));
    const shards = [
      { shards: 2, assigned: ["vm-a", "vm-b"], serving: ["vm-b"] },
      { shards: 3, assigned: ["vm-b"], serving: ["vm-a"] },
      { shards: 7, assigned: ["vm-b"], serving: ["vm-b"] },
    ];
    const control = { services, shards, natsServers: [], streams: [] } as unknown as ControlStatus;
    const members = [{ name: "vm-b", hosting }] as unknown as MemberView[];
    expect(agentShardsOf("vm-a", { control, members })).toEqual(counts);
  },
);
