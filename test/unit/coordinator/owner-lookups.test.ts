/** The leader's look-ups of owners, with agents that answer when the test says so. */
import { expect, test } from "vitest";
import type { NodeSession } from "../../../src/coordinator/nodes/fenced-node.ts";
import { OwnerLookups } from "../../../src/coordinator/owners/owner-lookups.ts";
import type { ClusterState } from "../../../src/coordinator/state/cluster-state.ts";
import type { Ownership } from "../../../src/core/api/owner.ts";
import { flowKey } from "../../../src/sdk/client/client.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const key = flowKey({ address: "203.0.113.10", port: 80, peer: "198.51.100.2", peerPort: 5 });
const absent: Ownership = { kind: "absent" };
const open: Ownership = { kind: "owned", owner: "anybody", state: "open" };
const halfOpen: Ownership = { kind: "owned", owner: "anybody", state: "half-open" };

type Behaviour = Ownership | "silent" | "old" | "gone";

/** The first host is the holder. `queries`: the replies that silent agents owe. */
function leaderOf(...hosts: readonly Behaviour[]) {
  const clock = new SimulatedClock();
  const queries: ((answer: Ownership) => void)[] = [];
  const nodeOf = (host: Behaviour) => {
    const askOwners: NodeSession["askOwners"] = (keys, onAnswers) => {
      const reply = (answer: Ownership): void => onAnswers(keys.map(() => answer));
      if (typeof host === "string") queries.push(reply);
      else reply(host);
    };
    return host === "gone" ? {} : { session: { askOwners }, hello: { features: host === "old" ? [] : ["owners"] } };
  };
  const nodes = new Map(hosts.map((host, index) => [`lb${index + 1}`, nodeOf(host)]));
  const cluster = { nodes, addressRemaps: () => undefined, floating: { hostsOf: () => [...nodes.keys()] } };
  const lookups = new OwnerLookups(cluster as unknown as ClusterState, clock);
  const ask = async () => {
    const { signal } = new AbortController();
    const result = await lookups.lookUp({ keys: [key], fresh: true }, { lookup: async () => [] }, signal);
    return result.ok ? result.value[0] : result.error.code;
  };
  return { clock, queries, ask, lookups };
}

test.each<[readonly Behaviour[], object]>([
  [[absent, absent], absent],
  [[open, open], { owner: "lb1" }],
  [[halfOpen, open], { owner: "lb2" }],
  [[open, "silent"], { owner: "lb1" }],
  [["gone", open], { owner: "lb2" }],
  [[absent, "gone"], { reason: "the agent of lb2 is not connected" }],
  [[absent, "old"], { reason: expect.stringContaining("upgrade") }],
  [[], { kind: "unknown-address" }],
])("hosts that answer %j give %j without a wait (L8)", async (hosts, expected) => {
  expect(await leaderOf(...hosts).ask()).toMatchObject(expected);
});

test("only an agent that can be asked and does not answer is silent (V10)", async () => {
  const { clock, lookups } = leaderOf(absent, "silent", "old", "gone");
  const verdicts = Promise.all(["lb1", "lb2", "lb3", "lb4"].map((name) => lookups.isSilent(name)));
  await clock.advance(2_001);
  expect(await verdicts).toEqual([false, true, false, false]);
});

test("a look-up never takes the answer to an earlier query (L8)", async () => {
  const { clock, queries, ask } = leaderOf("silent");
  const first = ask();
  await clock.advance(1);
  const later = [ask(), ask()];
  await clock.advance(1);
  expect(queries).toHaveLength(1);
  queries[0]?.(absent);
  await clock.advance(1);
  queries[1]?.(open);
  expect(await Promise.all([first, ...later])).toMatchObject([absent, { owner: "lb1" }, { owner: "lb1" }]);
});

test("a silent agent delays only the first caller, and gets no query until it has answered (L8)", async () => {
  const { clock, queries, ask } = leaderOf("silent");
  expect([await clock.finish("the answer", ask()), await ask()]).toMatchObject(Array(2).fill({ kind: "unknown" }));
  expect(queries).toHaveLength(1);
  queries[0]?.(open);
  const next = ask();
  await clock.advance(1);
  queries[1]?.(absent);
  expect(await next).toEqual(absent);
});

test("the leader spreads a flood of calls over two seconds, and refuses the rest (L8)", async () => {
  const { clock, ask } = leaderOf(absent);
  const results: unknown[] = [];
  for (let call = 0; call < 600; call++) void ask().then((result) => results.push(result));
  await clock.advance(1_002);
  expect(results).toHaveLength(251);
  await clock.advance(1_100);
  expect(results.filter((result) => result === "LIMIT_EXCEEDED")).toHaveLength(122);
  expect(await ask()).toEqual(absent);
});
