/**
 * The fast path: a holder sends the packets of a peer's flow on from the ingress hook of its device. They skip routing, the
 * search for a socket, the search among the peers, and the copy that `dup` makes.
 *
 * It only repeats what the normal way has decided. The egress hook learns a flow when the normal way asks a peer about it. The
 * peer still judges each packet, and the holder forgets the flow when the peer returns one.
 */

import { hasMark, keptMark } from "../nft/mark.ts";
import { addressKey, deviceKey } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { wordsOf } from "../nft/rule-family.ts";
import type { Chain, TableContent } from "../nft/table-update.ts";
import { type FloatingLayout, type Peer, sharedWith } from "./layout.ts";
import { hops } from "./reports.ts";
import { carries, flowKey, flowKeyType } from "./scope.ts";

export const fastTable = "netdev baton_floating";

/** Packets on the fast path don't extend this time. So the normal way meets each retransmission, and notices lost packets. */
const flowMs = 100;
/**
 * The most flows of one peer on the fast path, including those that have expired in the last second. Further ones take the normal
 * way.
 */
const flowsMax = 262_144;
const priority = -300;
const counter = "handed";

/** Only the first fragment has the ports, so fragments take the normal way. `ether type` excludes packets of a VLAN. */
const isSimple = {
  4: "ether type ip ip frag-off & 0x3fff == 0",
  6: "ether type ip6 exthdr frag missing",
} as const;

/** Packets leave by the device on which they arrived, so they fit. For a peer behind a tunnel they might not. */
export const canTakeFastPath = ({ linkAddress }: Peer): boolean => linkAddress !== undefined;

/** Without peers the table has only its counter, and costs no packet anything. */
export function fastPathRules(layout: FloatingLayout, peers: readonly Peer[]): TableContent {
  const hooks = [...Map.groupBy(peers, ({ device }) => device)].flatMap(([device, here]) => [
    hooked(
      "ingress",
      device,
      here.map((peer) => findFlow(layout, peer)),
    ),
    hooked(
      "egress",
      device,
      here.map((peer) => findQuestion(layout, peer)),
    ),
  ]);
  const type = ({ address }: Peer): string => `type ${flowKeyType(wordsOf(address))}`;
  return {
    chains: [...hooks, ...peers.flatMap((peer) => [forward(peer), learn(peer)])],
    sets: new Map(
      peers.map((peer) => [named("flows", peer), `${type(peer)}; size ${flowsMax}; flags dynamic,timeout`]),
    ),
    counters: [counter],
  };
}

const named = (kind: "flows" | "forward" | "learn", { address }: Peer): string => `${kind}_${addressKey(address)}`;
const keyOf = ({ address }: Peer): string => flowKey(wordsOf(address), "inbound");

function hooked(hook: "ingress" | "egress", device: string, rules: readonly string[]): Chain {
  const name = `${hook}_${deviceKey(device)}`;
  return { name, hook: `type filter hook ${hook} device "${device}" priority ${priority}`, rules };
}

function findFlow({ addresses }: FloatingLayout, peer: Peer): string {
  const shared = `${wordsOf(peer.address).daddr} ${oneOf(sharedWith(peer.address, addresses))}`;
  return `${shared} ${keyOf(peer)} @${named("flows", peer)} goto ${named("forward", peer)}`;
}

/** Only packets of the normal way have the mark. */
function findQuestion({ marks }: FloatingLayout, peer: Peer): string {
  const isQuestion = `${hasMark(marks, keptMark(marks))} ${wordsOf(peer.address).ttl} ${hops.askedByHolder}`;
  return `${isQuestion} ether daddr ${peer.linkAddress} goto ${named("learn", peer)}`;
}

/** Packets from peers take the normal way, so that none circles. The kernel lowers the time to live by one. */
function forward(peer: Peer): Chain {
  const words = wordsOf(peer.address);
  const { family, ip, ttl } = words;
  const forget = `delete @${named("flows", peer)} { ${keyOf(peer)} }`;
  const isFromClient = `${ttl} < ${hops.probeReturned} meta pkttype host`;
  const send = `${ttl} set ${hops.askedByHolder + 1} fwd ${ip} to ${peer.address} device "${peer.device}"`;
  const rules = [
    `${carries(words, "tcp")} tcp flags & syn == syn ${forget} accept`,
    `${isSimple[family]} ${isFromClient} counter name ${counter} ${send}`,
    `${ttl} ${hops.returned} ${forget}`,
  ];
  return { name: named("forward", peer), rules };
}

function learn(peer: Peer): Chain {
  const add = `add @${named("flows", peer)} { ${keyOf(peer)} timeout ${flowMs}ms }`;
  return { name: named("learn", peer), rules: [`tcp flags & syn == 0 ${add}`, `meta l4proto udp ${add}`] };
}
