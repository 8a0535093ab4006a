/**
 * The plan of the control plane: which control hosts there are, and which of their NATS servers have the store. Each change is
 * a new plan with the next number. Pure.
 *
 * With fewer than three hosts the store is on one server, because a cluster of two stops when either fails. NATS can't turn
 * one server into a cluster or back, so the store moves: to the empty directories of a new *generation*.
 */
import { z } from "zod";
import { clusterCopies } from "../../cluster/bus/stream-copies.ts";

/** Every host takes part in each election of NATS. */
export const hostsMax = 7;
/** A move pauses the control plane, so the time until the next attempt doubles with each failure. */
const moveRetryMinMs = 10_000;
const moveRetryMaxMs = 600_000;

const text = z.string().min(1).max(4_096);

export const hostSchema = z.object({
  name: text,
  /** IP address in the fabric. */
  address: text,
  /** Names of its services. */
  coordinator: text,
  tracker: text.optional(),
  endpoints: z.object({ coordinator: text, tracker: text.optional(), nats: text, seeds: z.array(text).max(4) }),
  /** PEM. It also distinguishes this host from an earlier one of the same name. */
  routeCertificate: text,
  /** Public keys for NATS: one for the streams while the store is closed, one for the system account. */
  storeKey: text,
  systemKey: text,
});

const generation = z.int().min(0);
/** Without `host`, the store is in the cluster of all hosts. Generation 0 is the store that a cluster has begun with. */
const placementSchema = z.object({ generation, host: text.optional() });

export const planSchema = z.object({
  number: z.int().min(1),
  /** `server`: the name of its NATS server. */
  hosts: z.array(hostSchema.extend({ server: text, isLeaving: z.boolean() })).min(1),
  store: placementSchema,
  /** Servers that don't have the store wait as a cluster of this generation. */
  nextGeneration: generation,
  /** The store is closed while the host `by` saves it. */
  move: z.object({ by: text, to: placementSchema }).optional(),
  /** Why the last move has failed. */
  fault: z.object({ text: z.string(), atMs: z.int() }).optional(),
  /** Since the hosts last changed. */
  failedMoves: z.int().min(1).optional(),
  /** Hosts that have left this generation. A successor's server needs another name, or NATS takes it for the old one. */
  formerHosts: z.array(text),
});

export type HostDescription = z.infer<typeof hostSchema>;
export type ControlPlan = z.infer<typeof planSchema>;
export type ControlHost = ControlPlan["hosts"][number];
export type StoreMovePlan = NonNullable<ControlPlan["move"]>;

/** Undefined if the text is not JSON of that form. */
export function parsedOr<T>(schema: z.ZodType<T>, json: string): T | undefined {
  try {
    return schema.parse(JSON.parse(json));
  } catch {
    return undefined;
  }
}

export function isClustered({ store }: ControlPlan): boolean {
  return store.host === undefined;
}

export function stayingHosts({ hosts }: ControlPlan): readonly ControlHost[] {
  return hosts.filter(({ isLeaving }) => !isLeaving);
}

/** The hosts whose servers have the store. */
export function storeHosts(plan: ControlPlan): readonly ControlHost[] {
  return isClustered(plan) ? stayingHosts(plan) : plan.hosts.filter(({ name }) => name === plan.store.host);
}

/** Whether the hosts of these coordinators have more than half of the store's servers. */
export function haveMajority(plan: ControlPlan, coordinators: readonly string[]): boolean {
  const hosts = storeHosts(plan);
  return 2 * hosts.filter(({ coordinator }) => coordinators.includes(coordinator)).length > hosts.length;
}

/** A leaving host that the store no longer needs. */
export function releasedHost(plan: ControlPlan): ControlHost | undefined {
  return plan.hosts.find(({ name, isLeaving }) => isLeaving && name !== plan.store.host);
}

/** The move that the hosts call for. */
export function wantedMove(plan: ControlPlan): StoreMovePlan | undefined {
  const staying = stayingHosts(plan);
  const { store, nextGeneration } = plan;
  const isEnough = staying.length >= clusterCopies;
  const keeper = staying.find(({ name }) => name === store.host);
  if (keeper !== undefined) return isEnough ? { by: keeper.name, to: { generation: nextGeneration } } : undefined;
  const [first] = staying;
  if (first === undefined || (isClustered(plan) && isEnough)) return undefined;
  return { by: first.name, to: { generation: nextGeneration, host: first.name } };
}

export function moveRetryMs({ failedMoves = 1 }: ControlPlan): number {
  return Math.min(moveRetryMaxMs, moveRetryMinMs * 2 ** (failedMoves - 1));
}

/** The move that may begin now. */
export function dueMove(plan: ControlPlan, nowMs: number): StoreMovePlan | undefined {
  const isPaused = plan.fault !== undefined && Math.abs(nowMs - plan.fault.atMs) < moveRetryMs(plan);
  return isPaused || plan.move !== undefined || releasedHost(plan) !== undefined ? undefined : wantedMove(plan);
}

/** What the NATS server of one host is. */
export interface ServerSetting {
  readonly generation: number;
  /** The members of its cluster, itself included. Undefined: it stands alone. */
  readonly peers: readonly ControlHost[] | undefined;
  /** Whether the members of baton's cluster may connect. */
  readonly isOpen: boolean;
}

/** Undefined: the host has left, and its server has no task. */
export function serverOf(plan: ControlPlan, host: ControlHost): ServerSetting | undefined {
  const { store, move, nextGeneration } = plan;
  const isOpen = move === undefined;
  if (store.host === host.name) return { generation: store.generation, peers: undefined, isOpen };
  if (host.isLeaving) return undefined;
  const peers = stayingHosts(plan);
  return isClustered(plan)
    ? { generation: store.generation, peers, isOpen }
    : { generation: nextGeneration, peers, isOpen: false };
}

/** The NATS servers at which clients find the store, now or after the next move. */
export function natsEndpoints(plan: ControlPlan): readonly string[] {
  const to = wantedMove(plan)?.to;
  const next = to === undefined ? [] : storeHosts({ ...plan, store: to });
  return [...new Set([...storeHosts(plan), ...next].map(({ endpoints }) => endpoints.nats))];
}
