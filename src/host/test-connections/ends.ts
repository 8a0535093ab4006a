/** Decides where a test connection connects, so that it reaches the clients' server and is no connection of their address. Pure. */
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { partsOfPort } from "../../core/flow/port.ts";
import { everyPort } from "../../core/serving/judge.ts";
import type { TestRequest } from "../../core/serving/test-connections.ts";
import { type HostListener, listensAt } from "../connections/listeners.ts";
import { familyWords } from "../dataplane/nft/rule-family.ts";

export interface TestEnd {
  readonly via: "socket" | "dnat";
  readonly host: IpAddress;
  readonly port: number;
  /** The inodes of the listening sockets. They change when the server restarts. */
  readonly inodes?: readonly number[];
}

export interface TestedHost {
  readonly listeners: readonly HostListener[];
  /** Whether the address belongs to this host or to a neighbour, such as a container. */
  isNear(address: IpAddress): boolean;
}

const endsMax = 8;

/**
 * Returns everything that a client may reach, because baton does not know all conditions of a NAT rule. The list is empty if a test
 * connection can't reach one of them.
 */
export function testEndsOf({ address, isPublic, port }: TestRequest, host: TestedHost): TestEnd[] {
  const { protocol, number } = partsOfPort(port);
  if (protocol !== "tcp" || number === everyPort) return [];
  const reached = host.listeners.filter(
    (one) => (one.port === number || one.port === everyPort) && one.protocol === "tcp" && listensAt(one, address),
  );
  if (reached.some(({ via }) => via === "ipvs")) return [];
  // A NAT rule may not match the host's own packets, so the test connection goes straight to the rule's target.
  const targets = new Map<string, TestEnd>();
  for (const rule of reached.filter((one) => one.via === "dnat"))
    targets.set(`${rule.target} ${rule.targetPort}`, { via: "dnat", host: rule.target, port: rule.targetPort });
  const ends = [...targets.values()];
  if (ends.length > endsMax || ends.some((end) => (isPublic && end.host === address) || !host.isNear(end.host)))
    return [];
  const sockets = reached.filter(({ via }) => via === "socket");
  const isNamed = sockets.some((one) => one.address === address);
  // A connection to the public address would go to its holder.
  if (sockets.length === 0 || (isNamed && isPublic)) return ends;
  const loopback = familyWords[familyOf(address)].loopback as IpAddress;
  const inodes = [...new Set(sockets.flatMap((one) => (one.via === "socket" ? one.inode : [])))].sort();
  return [...ends, { via: "socket", host: isNamed ? address : loopback, port: number, inodes }];
}
