/** The transitions between plans of the control plane, and why a request for one is refused. Pure. */

import { clusterCopies } from "../../cluster/bus/stream-copies.ts";
import { accept, type Failure, type Result, refuse } from "../../core/api/result.ts";
import {
  type ControlHost,
  type ControlPlan,
  type HostDescription,
  hostsMax,
  isClustered,
  type StoreMovePlan,
  stayingHosts,
} from "./plan.ts";

/**
 * The plan of a host that has the whole store: the first one, or one that was restored from a backup. Hosts that waited beside
 * an earlier single server stay.
 */
export function founded(host: HostDescription, earlier: ControlPlan | undefined, nowMs: number): ControlPlan {
  const waiting = earlier === undefined || isClustered(earlier) ? [] : earlier.hosts;
  const others = waiting.filter(
    ({ name, address }) => name !== earlier?.store.host && name !== host.name && address !== host.address,
  );
  return {
    // A host that was off may return with plans from before the backup. Their numbers are lower than the time.
    number: Math.max((earlier?.number ?? 0) + 1, Math.floor(nowMs / 1_000)),
    hosts: [{ ...host, server: host.name, isLeaving: false }, ...others],
    store: { generation: 0, host: host.name },
    nextGeneration: (earlier?.nextGeneration ?? 0) + 1,
    formerHosts: [],
  };
}

/** Why no host of this name can be added now. */
export function refusalToAdd(plan: ControlPlan, name: string): Failure | undefined {
  if (plan.hosts.some((host) => host.name === name))
    return notNow(`${name} is a control host already: to replace it, run  baton nodes remove ${name}  first`);
  if (plan.hosts.length >= hostsMax) return refuse("LIMIT_EXCEEDED", `a cluster has at most ${hostsMax} control hosts`);
  return undefined;
}

export function withHost(plan: ControlPlan, host: HostDescription): Result<ControlPlan> {
  const refusal = refusalToAdd(plan, host.name) ?? refusalWhileMoving(plan);
  if (refusal !== undefined) return refusal;
  const other = plan.hosts.find(({ address }) => address === host.address);
  if (other !== undefined)
    return notNow(
      `the control host ${other.name} has the address ${host.address}: run  baton nodes remove ${other.name}`,
    );
  const earlier = plan.formerHosts.filter((name) => name === host.name).length;
  const server = earlier === 0 ? host.name : `${host.name}_${earlier + 1}`;
  return accept(next(plan, { hosts: [...plan.hosts, { ...host, server, isLeaving: false }] }));
}

/** `silent`: the hosts whose servers don't answer. */
export function withLeaving(plan: ControlPlan, name: string, silent: readonly string[]): Result<ControlPlan> {
  const moving = refusalWhileMoving(plan);
  if (moving !== undefined) return moving;
  const staying = stayingHosts(plan);
  const others = staying.filter((host) => host.name !== name);
  // Each removal needs the votes of the servers that stay.
  if (isClustered(plan) && (staying.length < plan.hosts.length || staying.length < clusterCopies))
    return notNow("the removal of another control host has not ended: `baton status` says what it waits for");
  // The store stays where it is if the host that was to take it leaves too.
  const keeper = others.length === 0 && plan.store.host !== name ? plan.store.host : undefined;
  if (others.length === 0 && keeper === undefined)
    return notNow(`${name} is the only control host: add another one first, with  baton nodes add NAME --role control`);
  const isNeeded = plan.store.host === name || (isClustered(plan) && !silent.includes(name));
  const missing = others.find((host) => silent.includes(host.name));
  if (isNeeded && missing !== undefined)
    return notNow(
      `the store needs ${name} while ${missing.name} does not answer: start or remove ${missing.name} first`,
    );
  const hosts = plan.hosts.map((host) => ({
    ...host,
    isLeaving: host.name === name || (host.isLeaving && host.name !== keeper),
  }));
  return accept(next(plan, { hosts }));
}

/** Waiting servers may have counted the host as a voter, so they form a new generation. */
export function withoutHost(plan: ControlPlan, name: string): ControlPlan {
  const hosts = plan.hosts.filter((host) => host.name !== name);
  if (!isClustered(plan)) return next(plan, { hosts, nextGeneration: plan.nextGeneration + 1 });
  return next(plan, { hosts, formerHosts: [...plan.formerHosts, name] });
}

/** A revocation would leave the host its routes, which have all permissions in NATS. */
export function refusalToRevoke(
  plan: ControlPlan | undefined,
  node: string,
  hasCertificate: boolean,
): Failure | undefined {
  const isMeant = ({ name, coordinator }: ControlHost): boolean =>
    coordinator === node || (name === node && !hasCertificate);
  const host = plan !== undefined && plan.hosts.length > 1 ? stayingHosts(plan).find(isMeant) : undefined;
  return host && notNow(`${host.name} is a control host, which leaves with  baton nodes remove ${host.name}`);
}

export function withMove(plan: ControlPlan, move: StoreMovePlan): ControlPlan {
  return next(plan, { move, failedMoves: plan.failedMoves });
}

/** The store is saved. From now on nobody opens the old one. */
export function afterMove(plan: ControlPlan, { to }: StoreMovePlan): ControlPlan {
  return next(plan, { store: to, nextGeneration: to.generation + 1, formerHosts: [], failedMoves: plan.failedMoves });
}

/** The old store opens again. If its only host wanted to leave, it stays. */
export function afterCancelledMove(plan: ControlPlan, text: string, atMs: number): ControlPlan {
  const hosts = plan.hosts.map((host) => (host.name === plan.store.host ? { ...host, isLeaving: false } : host));
  return next(plan, { hosts, ...failure(plan, text, atMs) });
}

/** Restoring the store into the NATS cluster has failed. The host that saved it restores it into its own server instead. */
export function afterFailedRestore(plan: ControlPlan, host: string, text: string, atMs: number): ControlPlan {
  const { nextGeneration: generation } = plan;
  return next(plan, { store: { generation, host }, nextGeneration: generation + 1, ...failure(plan, text, atMs) });
}

/** Ends the pause after a failed move. */
export function withoutFault(plan: ControlPlan): ControlPlan {
  return next(plan, {});
}

function failure({ failedMoves = 0 }: ControlPlan, text: string, atMs: number): Partial<ControlPlan> {
  return { fault: { text, atMs }, failedMoves: failedMoves + 1 };
}

function next(earlier: ControlPlan, change: Partial<ControlPlan>): ControlPlan {
  const { move: _move, fault: _fault, failedMoves: _failedMoves, ...plan } = earlier;
  return { ...plan, ...change, number: plan.number + 1 };
}

function refusalWhileMoving({ move }: ControlPlan): Failure | undefined {
  return move === undefined
    ? undefined
    : refuse("STORE_UNAVAILABLE", `${move.by} is moving the store: try again in a minute`);
}

function notNow(message: string): Failure {
  return refuse("WRONG_PHASE", message);
}
