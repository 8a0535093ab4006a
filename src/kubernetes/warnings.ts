/** Says where baton can't work. Many nodes see the same fault, so only the one with the first address reports it. Pure. */
import type { Claimants } from "../balanced/claimants.ts";
import type { IpAddress } from "../core/flow/address.ts";
import { claimantsMax } from "../host/dataplane/balanced/layout.ts";
import type { ServiceEvent } from "./events.ts";
import type { NodeLease } from "./leases.ts";
import type { Choice } from "./services.ts";

export interface Situation extends Choice, Claimants {
  readonly node: string;
  readonly local: IpAddress;
  readonly tunnelPort: number;
  readonly proxyFault: string | undefined;
  /** Why the last change of the kernel has failed. */
  readonly kernelFault?: string | undefined;
  readonly hasRules?: boolean;
  readonly nodes: readonly NodeLease[];
  readonly dead: ReadonlySet<IpAddress>;
  readonly claimed: ReadonlySet<IpAddress>;
}

export function warningsOf(situation: Situation): ServiceEvent[] {
  const { node, local, tunnelPort, proxyFault, nodes, dead, taken, refused, asked, crowded, claimed } = situation;
  const isFirst = (others: readonly IpAddress[]): boolean => others.every((each) => each >= local || dead.has(each));
  const { kernelFault } = situation;
  const alike = nodes.filter(
    ({ state }) => state === ((proxyFault ?? kernelFault) === undefined ? "active" : "unsupported"),
  );
  const speaks = isFirst(alike.map(({ address }) => address));
  if (proxyFault !== undefined) {
    const message = `baton changes nothing on node ${node}, because ${proxyFault}`;
    return speaks ? taken.map((service) => ({ service, reason: "UnsupportedProxy", message })) : [];
  }
  if (kernelFault !== undefined) {
    const effect = situation.hasRules ? "can't write its rules" : "changes nothing";
    const message = `baton ${effect} on node ${node}, so a move may break connections: ${kernelFault}. The agent's log has the details`;
    return speaks ? taken.map((service) => ({ service, reason: "RulesRefused", message })) : [];
  }
  const events: ServiceEvent[] = [];
  for (const [service, fault] of speaks ? refused : [])
    events.push({ service, reason: "UnsupportedService", message: `baton leaves this Service out, because ${fault}` });
  for (const service of taken)
    for (const address of new Set(service.ports.map((port) => port.address))) {
      const peers = crowded.get(address) ?? asked.get(address) ?? [];
      if (!claimed.has(address) || !isFirst(peers)) continue;
      if (crowded.has(address)) {
        const message = `baton keeps no connections of ${address} while more than ${claimantsMax} nodes have some. Let fewer nodes announce it`;
        events.push({ service, reason: "TooManyAnnouncers", message });
      }
      for (const peer of peers.filter((each) => dead.has(each))) {
        const name = nodes.find((lease) => lease.address === peer)?.node;
        const message = `Node ${name} does not answer node ${node}, so baton can't keep its connections. If it is up, allow UDP port ${tunnelPort} and its fragments between the nodes`;
        events.push({ service, reason: "NodeUnreachable", message });
      }
    }
  return events;
}
