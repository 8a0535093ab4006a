/** Decides where a check of a TCP port connects, so that it reaches the server that a client would reach. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { CheckRequest } from "../../core/node/state.ts";
import { verdictAt } from "../../core/serving/judge.ts";
import { type HostListener, listenerOf, listensAt } from "../connections/listeners.ts";
import type { NatRule } from "../kernel/nftables/published-ports.ts";

export interface CheckedHost {
  readonly listeners: readonly HostListener[];
  readonly natRules: readonly NatRule[];
}

export interface CheckEnd {
  readonly host: IpAddress;
  readonly port: number;
  /** The host may lack that address, so the check needs a route to it. */
  readonly isPublic?: true;
  /** No client reaches this server until it binds the public address, so its answer can only defer the check. */
  readonly isUnbound?: true;
}

export function checkEndOf({ address, private: own, onHost }: CheckRequest, port: number, host: CheckedHost): CheckEnd {
  const atOwn = { host: own, port };
  const atPublic = { host: address, port, isPublic: true } as const;
  if (onHost === false) return atOwn;
  const listeners = host.listeners.filter((one) => one.protocol === "tcp" && one.port === port);
  const named = listeners.filter((one) => one.address === address);
  // A rule for the public address may not match the host's own packets.
  const rule = onHost && named.find((one) => one.via === "dnat");
  if (rule) return { host: rule.target, port: rule.targetPort };
  if (named.some(({ via }) => via === "socket")) return atPublic;
  // Without a listener of its own, the private address leads to the same wildcard socket or NAT rule as the public one.
  if (onHost === undefined || !listeners.some((one) => one.address === own)) return atOwn;
  const leadsToOwn = (nat: NatRule): boolean =>
    nat.protocol === "tcp" && nat.address === address && (nat.port ?? port) === port && (nat.target ?? own) === own;
  if (host.natRules.some(leadsToOwn)) return atOwn;
  const ports = { listeners: host.listeners.map(listenerOf) };
  if (verdictAt(ports, { address, isPublic: true }, `tcp/${port}`) !== "serves") return { ...atOwn, isUnbound: true };
  const reached = listeners.filter((one) => listensAt(one, address));
  return reached.length > 0 && reached.every(({ via }) => via === "socket") ? atPublic : atOwn;
}
