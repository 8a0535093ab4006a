/** Reads a cluster whose leader lacks WatchCluster: each list at its own pace. */
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import { type ClusterChange, connectionsOf, wholeTable } from "../../../src/core/api/cluster-change.ts";
import { type Connection, linkTimeoutMs, readCredentials, readTimeoutMs } from "./connection.ts";
import { Poll, type PollPlan } from "./poll.ts";

/** Without NATS, only the list of open remaps shows that one has begun. */
const remapsPace = { withEvents: { pauseMs: 3_000, rowMs: 200 }, alone: { pauseMs: 200, rowMs: 50 } } as const;

export type PollName = keyof typeof reads;

export interface PollListener {
  take(change: ClusterChange): void;
  /** The leader has answered. */
  confirm(): void;
  lose(error: unknown): void;
  hasEvents(): boolean;
}

type Terms = { readonly signal: AbortSignal; readonly timeoutMs: number };
type Read = (connection: Connection, terms: Terms) => Promise<readonly [change: ClusterChange, rows: number]>;

const reads = {
  // The list of gateways is the cheapest call that only a leader answers.
  async link({ client }, { signal }) {
    return [{ gateways: wholeTable(await client.listGateways({ signal, timeoutMs: linkTimeoutMs })) }, 0];
  },
  async instances({ client }, terms) {
    const [instances, floating] = await Promise.all([
      client.listInstances(terms),
      client.listFloatingAddresses({}, terms),
    ]);
    return [{ instances: wholeTable(instances), floating: wholeTable(floating) }, instances.length + floating.length];
  },
  async addresses({ client }, terms) {
    const rows = await client.listAddresses({}, terms);
    return [{ addresses: wholeTable(rows) }, rows.length];
  },
  async connections({ client }, terms) {
    const { counts, complete } = await client.countFlows(undefined, terms);
    const rows = connectionsOf(counts);
    return [{ connections: wholeTable(rows), counting: complete ? "complete" : "incomplete" }, rows.length];
  },
  async remaps({ client }, terms) {
    const rows = await client.listRemaps({ openOnly: true }, terms);
    return [{ remaps: wholeTable(rows) }, rows.length];
  },
  async evacuations({ client }, terms) {
    const rows = await client.listEvacuations({ openOnly: true }, terms);
    return [{ evacuations: wholeTable(rows) }, rows.reduce((sum, { moves }) => sum + moves.length, 0)];
  },
  async status({ endpoints }, { signal }) {
    const status = await askStatus(endpoints(), signal);
    return status === undefined ? [{}, 0] : [{ status }, status.services.length];
  },
  async access(connection, { signal }) {
    const access = await readCredentials(connection, signal);
    return [{ access }, access.credentials.length];
  },
} as const satisfies Record<string, Read>;

export function pollsOf(connection: Connection, listener: PollListener): ReadonlyMap<PollName, Poll> {
  const plans: Record<PollName, Omit<PollPlan, "read">> = {
    link: { pace: () => ({ pauseMs: 2_000, rowMs: 0 }), onFailure: listener.lose },
    instances: { pace: () => ({ pauseMs: 2_000, rowMs: 60 }) },
    addresses: { pace: () => ({ pauseMs: 5_000, rowMs: 12 }) },
    connections: { pace: () => ({ pauseMs: 2_000, rowMs: 6 }), onFailure: () => listener.take({ counting: "failed" }) },
    remaps: { pace: () => (listener.hasEvents() ? remapsPace.withEvents : remapsPace.alone) },
    evacuations: { pace: () => ({ pauseMs: 5_000, rowMs: 20 }) },
    status: { pace: () => ({ pauseMs: 20_000, rowMs: 1_000 }) },
    access: { pace: () => ({ pauseMs: 60_000, rowMs: 100 }) },
  };
  const readOf = (name: PollName) => async (signal: AbortSignal) => {
    const [change, rows] = await reads[name](connection, { signal, timeoutMs: readTimeoutMs });
    signal.throwIfAborted();
    listener.take(change);
    if (name === "link") listener.confirm();
    return rows;
  };
  const names = Object.keys(plans) as PollName[];
  return new Map(names.map((name) => [name, new Poll({ ...plans[name], read: readOf(name) }, connection.clock)]));
}
