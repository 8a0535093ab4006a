/** The probes and the repeated proofs of links that share a path. */
import pino from "pino";
import { expect, test } from "vitest";
import { LinkProbes } from "../../../src/agent/channels/link-probes.ts";
import { proofsToSend, provenThrough } from "../../../src/agent/channels/paths.ts";
import type { AgentState, Link } from "../../../src/core/node/state.ts";
import { defaultMarks } from "../../../src/host/dataplane/nft/mark.ts";
import { ip, projection } from "../../support/fake-cluster.ts";

const peerPrivate = ip("10.77.0.11");

const linkOf = (id: number, more: Partial<Link> = {}): Link => ({
  ...{ id, kind: "direct", mtu: 1500, returnPath: "channel", ownerEnd: false, localPrivate: ip(`10.78.0.${id}`) },
  ...{ peer: "vm-a", peerPrivate, peerLinkAddress: "02:00:00:00:00:01", ...more },
});
const stateOf = (links: readonly Link[]): AgentState => ({ ...projection, addresses: [], barriers: [], links });

/** An owner whose kernel answers through all links but those in `dead`. */
function probing() {
  const answers = new Map<number, bigint>();
  const dead = new Set<number>();
  let sent: number[] = [];
  let nowMs = 0;
  const send = (packet: Uint8Array) => {
    const id = Buffer.from(packet).readUInt16BE(24);
    sent.push(id);
    if (!dead.has(id)) answers.set(id, (answers.get(id) ?? 0n) + 1n);
    return { ok: true } as const;
  };
  const clock = { monotonicMs: () => nowMs };
  const probes = new LinkProbes({ marks: defaultMarks, socket: { send }, clock, log: pino({ level: "silent" }) });
  /** Returns the links that got a probe in the last of these seconds. */
  const run = (seconds: number, links: readonly Link[]): number[] => {
    for (let second = 0; second < seconds; second++, nowMs += 1_000) {
      sent = [];
      probes.tick(stateOf(links), (id) => answers.get(id) ?? 0n);
    }
    return sent;
  };
  return { probes, dead, run };
}

test("links that have answered share one probe, but no tunnel, other peer or link without an answer does (R14)", () => {
  const { probes, dead, run } = probing();
  const links = [linkOf(1), linkOf(2), linkOf(3), linkOf(4, { kind: "vxlan" }), linkOf(5, { peer: "vm-c" }), linkOf(6)];
  dead.add(6);
  expect(run(1, links)).toEqual([1, 2, 3, 4, 5, 6]);
  expect(run(2, links)).toEqual([3, 4, 5, 6]);
  expect(probes.countsOf(6)).toEqual({ probesSent: 3n, probesAnswered: 0n });
});

test("an answer counts for all links of a path, and silence does, whichever link fails or ends (R14)", () => {
  const { probes, dead, run } = probing();
  const links = [linkOf(1), linkOf(2), linkOf(3)];
  run(3, links);
  dead.add(1);
  const before = probes.countsOf(1);
  run(3, links);
  expect(probes.countsOf(1).probesAnswered).toBeGreaterThan(before.probesAnswered);
  dead.add(2).add(3);
  run(1, links);
  const last = probes.countsOf(3);
  run(5, links.slice(2));
  expect(probes.countsOf(3)).toEqual({ ...last, probesSent: last.probesSent + 5n });
});

test("a path has one repeated proof, and each link its first one (D23)", () => {
  const links = [linkOf(1), linkOf(2), linkOf(3), linkOf(4, { kind: "vxlan" })];
  const proofs = links.map(({ id }) => ({
    ...{ id: `p${id}`, link: id, mtu: 1500, targetPrivate: peerPrivate },
    ...(id > 1 && { repeat: true as const }),
  }));
  const state = { ...stateOf(links), proofs };
  expect(proofsToSend(state).map(({ link }) => link)).toEqual([1, 2, 4]);
  expect(provenThrough(state).get(3)).toBe(2);
});
