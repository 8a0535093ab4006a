/** Desired states of agents in remaps with a relay, with port mappings, with client affinity, and with several owners. */
import type { Port } from "../../../../src/core/flow/port.ts";
import type { AgentAddress, Link } from "../../../../src/core/node/state.ts";
import { agentState, follow, ip, plain, sourceLink, targetLink } from "./agent-states.ts";

const [atSource, atTarget] = [ip("10.77.0.11"), ip("10.77.0.12")];
const ports = ["tcp/443", "udp/443"] as Port[];
const settled = { ...follow, settled: true, heldBefore: true } as const;

/** The relay vm-a has the holder's end of link 5, and the target vm-b the owner's end. */
const toTarget: Link = { ...sourceLink, ownerEnd: false };
const fromRelay: Link = { ...targetLink, ownerEnd: true };
const behindRelay = { ...follow, owner: "vm-b", ownerPrivate: atTarget };
const relay: AgentAddress = { ...plain, private: atSource, egress: { kind: "relay", link: 5 } };

/** vm-c, which has held the address earlier. */
const older = { ...follow, owner: "vm-c", ownerPrivate: ip("10.77.0.13"), link: 7, settled: true };
const toOlder = { id: 7, peer: "vm-c", peerPrivate: older.ownerPrivate, peerLinkAddress: "02:00:00:00:00:0c" };

const target = (change: Partial<AgentAddress>, links = [targetLink]) =>
  agentState([{ ...plain, private: atTarget, follows: [settled], ...change }], links);
const source = (change: Partial<AgentAddress>) =>
  agentState(
    [{ ...plain, private: atSource, egress: { kind: "channel", link: 5 }, watchDrain: true, ...change }],
    [sourceLink],
  );

export const optionStates = {
  relaySwitching: agentState([{ ...relay, follows: [behindRelay], watchDrain: true }], [toTarget]),
  relayDraining: agentState([{ ...relay, follows: [{ ...behindRelay, settled: true }], watchDrain: true }], [toTarget]),
  relayDrained: agentState([{ ...relay, follows: [{ ...behindRelay, settled: true }] }], [toTarget]),
  relayWithOlderOwner: agentState(
    [
      {
        ...relay,
        follows: [
          { ...behindRelay, settled: true },
          { ...older, heldBefore: true },
        ],
      },
    ],
    [toTarget, { ...toTarget, ...toOlder }],
  ),
  relayOfPortsWithAffinity: agentState(
    [
      {
        ...relay,
        follows: [
          { ...behindRelay, settled: true, clientAffinityMs: 30_000 },
          { ...older, clientAffinityMs: 30_000 },
        ],
        watchDrain: true,
        moving: { kind: "only", ports },
      },
    ],
    [toTarget, { ...toTarget, ...toOlder }],
  ),
  targetBehindRelay: agentState([{ ...plain, private: atTarget, egress: { kind: "relayed", link: 5 } }], [fromRelay]),
  targetOfPorts: target({ moving: { kind: "only", ports } }),
  targetOfOtherPorts: target({ moving: { kind: "except", ports } }),
  sourceOfPorts: source({ moving: { kind: "only", ports } }),
  sourceOfOtherPorts: source({ moving: { kind: "except", ports } }),
  sourceCut: source({ cut: true }),
  targetWithAffinity: target({ follows: [{ ...settled, clientAffinityMs: 30_000 }] }),
  targetOfTwoOwners: target({ follows: [settled, older] }, [targetLink, { ...targetLink, ...toOlder }]),
  targetThatResets: target({ follows: [{ ...settled, unknown: "reset" }] }),
};
