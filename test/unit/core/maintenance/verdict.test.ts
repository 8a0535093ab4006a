import { describe, expect, it } from "vitest";
import { type ClientEvidence, ignorableCauses } from "../../../../src/core/api/maintenance.ts";
import type { ControlStatus } from "../../../../src/core/api/status.ts";
import type { AddressView, InstanceView, MemberView } from "../../../../src/core/api/views.ts";
import type { HostFacts } from "../../../../src/core/maintenance/facts.ts";
import { isInService, mayBeSwitchedOff } from "../../../../src/core/maintenance/verdict.ts";
import { factsOfInstance } from "../../../../src/core/status/instance-facts.ts";
import { judge } from "../../../../src/core/status/judge.ts";

const fault = { found: "it is broken", next: "mend it" };
const clients = (outcome: ClientEvidence["outcome"], target = "b"): Partial<HostFacts> => ({
  clients: [{ address: "10.0.1.100", target, outcome, ports: ["tcp/80"] }],
});
const answers = (facts: HostFacts) =>
  [mayBeSwitchedOff, isInService].map((ask) =>
    ask(facts)
      .reasons.map(({ action, cause }) => `${action} ${cause}`)
      .join(),
  );

describe.each<[string, Partial<HostFacts>, string, string]>([
  ["nothing known", {}, "", ""],
  ["an address", { uses: [{ instance: "a", address: "10.0.1.100", kind: "holds" }] }, "wait address-in-use", ""],
  [
    "old connections",
    { uses: [{ instance: "a", address: "10.0.1.100", kind: "floating-connections" }] },
    "wait floating-in-use",
    "",
  ],
  ["a floating address out of reach", { remoteFloating: "10.0.1.100" }, "refuse floating-in-use", ""],
  ["served clients", clients("served"), "", ""],
  ["no clients", clients("none"), "", ""],
  ["a target that reports no clients", clients("unknown"), "", ""],
  ["clients that are not judged yet", clients("pending"), "wait clients-unserved", ""],
  ["refused clients", clients("refused"), "undo clients-unserved", ""],
  ["clients that have not followed", clients("at-source"), "undo clients-at-source", ""],
  ["its own clients unanswered", clients("unanswered", "a"), "undo clients-unserved", "undo clients-unserved"],
  ["a stopped server", { servers: fault }, "", "refuse no-server"],
  ["a stopped mover", { mover: fault }, "", "refuse mover"],
  ["a peer's stopped mover", { peersMover: fault }, "refuse mover", ""],
  ["no agent", { isOffline: true }, "", "refuse offline"],
  ["a drain", { isDrained: true }, "", "wait drained"],
])("a host with %s", (_what, known, off, inService) => {
  const facts = { host: "a", ...known };

  it("gets these verdicts (V12, V13)", () => expect(answers(facts)).toEqual([off, inService]));

  it("is accepted with the override only if its reason names one (V12, V13)", () => {
    for (const ask of [mayBeSwitchedOff, isInService]) {
      const lasting = ask(facts).reasons.filter(({ next, cause }) => !next.includes(`--ignore ${cause}`));
      expect(ask(facts, ignorableCauses).reasons).toEqual(lasting);
    }
  });
});

it("says that no client has come", () => {
  expect(mayBeSwitchedOff({ host: "a", ...clients("none") }).notices).toEqual([
    expect.stringContaining("No new client"),
  ]);
});

/** Each letter is a control host with an instance. */
function cluster({
  hosts = "abc",
  drained = "",
  cordoned = "",
  noNats = "",
  behind = "",
  left = "",
  copies = hosts,
}: Record<string, string>) {
  const names = [...hosts];
  const addressOf = (name: string) => `10.0.0.${names.indexOf(name) + 1}`;
  const control = {
    coordinator: "a",
    leader: "a",
    storeTrouble: "",
    authorityExpiresAtMs: 0,
    services: names.flatMap((name) => [
      {
        name: `${name}-coordinator`,
        role: "coordinator",
        address: addressOf(name),
        state: left.includes(name) ? "left" : "ready",
      },
      { name, role: "hosted-tracker", address: addressOf(name), state: "ready" },
    ]),
    natsServers: names.map((name) => ({
      endpoint: `${addressOf(name)}:4222`,
      name,
      address: addressOf(name),
      version: noNats.includes(name) ? "" : "2.12.0",
    })),
    streams: [
      {
        name: "KV_baton",
        wanted: copies.length,
        current: [...copies].filter((one) => !behind.includes(one)),
        behind: [...behind],
      },
    ],
    shards: [],
  } as unknown as ControlStatus;
  const instances = names.map((name) => ({
    ...{ name, privateAddresses: [addressOf(name)], addresses: [], connected: true, version: "" },
    ...{ drained: drained.includes(name), cordoned: (drained + cordoned).includes(name) },
  })) as unknown as [InstanceView];
  return { control, instances, addresses: [] as AddressView[], remaps: [] };
}

it.each<[Record<string, string>, string, string]>([
  [{}, "", ""],
  [{ cordoned: "b" }, "", ""],
  [{ drained: "b" }, "refuse majority", ""],
  [{ noNats: "c" }, "refuse majority", ""],
  [{ behind: "c" }, "refuse majority", ""],
  [{ left: "b" }, "", ""],
  [{ left: "bc" }, "refuse majority", ""],
  [{ hosts: "abcde", drained: "b" }, "", ""],
  [{ hosts: "abcde", drained: "b", noNats: "c" }, "refuse majority", ""],
  [{ noNats: "a" }, "", "refuse control-service"],
  [{ behind: "a" }, "", "refuse control-service"],
  [{ left: "a" }, "", "refuse control-service"],
  [{ hosts: "ab", copies: "b" }, "", ""],
])("judges the control host a in a cluster with %j (V12, V13)", (state, off, inService) => {
  const lists = cluster(state);
  expect(answers(factsOfInstance(lists.instances[0], lists))).toEqual([off, inService]);
});

it.each([
  [{ hosts: "a" }, "the only control host"],
  [{ hosts: "ab", copies: "a", drained: "b" }, "the others can't replace"],
])("lets the host go with a notice if nothing could replace it: %j (V12)", (state, notice) => {
  const lists = cluster(state);
  const { reasons, notices } = mayBeSwitchedOff(factsOfInstance(lists.instances[0], lists));
  expect([reasons, notices[0]]).toEqual([[], expect.stringContaining(notice)]);
});

it.each([
  ["ready", ["a", "b"], ["a", "b"], { leaving: 4, staying: 0 }],
  ["ready", ["b", "c"], ["a", "b"], { leaving: 4, staying: 0 }],
  ["ready", ["b", "c"], ["b", "c"], { leaving: 0, staying: 0 }],
  ["closed", ["a", "b"], ["a", "b"], { leaving: 0, staying: 4 }],
])("counts a's shards beside a %s member: assigned to %j, served by %j", (hosting, assigned, serving, counts) => {
  const lists = cluster({});
  const control = { ...lists.control, shards: [{ shards: 4, assigned, serving }] };
  const members = [{ name: "b", hosting } as MemberView];
  expect(factsOfInstance(lists.instances[0], { ...lists, control, members }).shards).toEqual(counts);
});

it.each([
  ["a", "ready", { leaving: 4, staying: 0 }],
  ["a", "closed", { leaving: 0, staying: 4 }],
  [undefined, "ready", { leaving: 0, staying: 0 }],
])(
  "counts the shards of a control host's own tracker, which drains with %s, beside a %s member (P17)",
  (instance, hosting, counts) => {
    const lists = cluster({});
    const tracker = { name: "a-tracker", role: "tracker", address: "10.0.0.1", state: "ready", version: "" } as const;
    const shards = [{ shards: 4, assigned: ["a-tracker", "b"], serving: ["a-tracker", "b"] }];
    const control = { ...lists.control, services: [...lists.control.services, tracker], shards };
    const members = [
      { name: "a-tracker", hosting: "reserve", instance },
      { name: "b", hosting },
    ] as MemberView[];
    expect(factsOfInstance(lists.instances[0], { ...lists, control, members }).shards).toEqual(counts);
  },
);

it("a standby is in service only when it could take its address over (V13)", () => {
  const lists = cluster({});
  const address = { address: "10.0.1.100", instance: "b", standbys: ["a"], edge: { name: "lan" } };
  lists.addresses.push(address as unknown as AddressView);
  expect(answers(factsOfInstance(lists.instances[0], lists))).toEqual(["", "wait mover"]);
  Object.assign(lists.instances.at(1) ?? {}, { coveredAddresses: [address.address] });
  expect(answers(factsOfInstance(lists.instances[0], lists))).toEqual(["", ""]);
});

it.each([
  ["a", "drained-and-free", "note"],
  ["ab", "drained-but-needed", "warning"],
])("the status gives the verdict about the drained hosts %s", (drained, id, severity) => {
  const { control, instances } = cluster({ drained });
  const nodes = { instances, gateways: [], openRemaps: [], ofDrains: { addresses: [], remaps: [], members: [] } };
  const { findings } = judge({ control, nodes, nowMs: 0, isPartial: false, access: undefined, natsUpgradeAdvice: "" });
  expect(findings.filter((one) => one.id.startsWith("drained"))).toMatchObject([{ id, severity }]);
});
