/**
 * Connects the NATS client to the best server that is known now: configured, learnt from the coordinators, or named by
 * another server.
 */
import { networkInterfaces } from "node:os";
import type { ConnectionOptions, NatsConnection } from "nats";
import { isLoopback, natsEndpoint, parseEndpoint } from "../../runtime/endpoint.ts";
import type { Identity } from "../authority/identity.ts";
import { type KnownEndpoints, knownEndpoints } from "../rpc/known-endpoints.ts";
import { clientDefaults, connectToNats, gossipedServers, pingTimer, selectServers } from "./nats-internals.ts";
import { ServerChoice } from "./server-choice.ts";
import { ServerWatch } from "./server-watch.ts";

/** With other servers to go to, a silent one is left after three times this. */
const pingAmongSeveralMs = 1_500;

export class ServerPool {
  readonly #written: readonly string[];
  readonly #configured: readonly string[];
  readonly #known: KnownEndpoints | undefined;
  /** A random number for each server spreads the clients over the servers. */
  readonly #lots = new Map<string, number>();
  readonly #routineProbeMs: number | undefined;
  #choice: ServerChoice | undefined;
  #watch: ServerWatch | undefined;

  /** `identity`: whose learnt servers are used too. `routineProbeMs`: for a client that may only read, see {@link ServerWatch}. */
  constructor(configured: readonly string[], identity: Identity | undefined, routineProbeMs?: number) {
    this.#routineProbeMs = routineProbeMs;
    this.#written = configured;
    this.#configured = configured.map(natsEndpoint);
    this.#known = identity && knownEndpoints(identity);
  }

  /** For messages: the configured servers as the operator has written them, and then the learnt ones. */
  get names(): readonly string[] {
    return [...this.#written, ...this.servers.filter((server) => !this.#configured.includes(server))];
  }

  get servers(): readonly string[] {
    return [...new Set([...this.#configured, ...(this.#known?.all("nats") ?? [])])];
  }

  /** The present server does not reach the leaders of JetStream. */
  get isFailing(): boolean {
    return this.#watch?.isFailing === true;
  }

  /** Tries each server once, and throws the last error. The connection then follows the pool until it is closed. */
  async connect(options: ConnectionOptions): Promise<NatsConnection> {
    this.#choice ??= new ServerChoice(options.timeout ?? clientDefaults.timeout);
    for (let left = this.servers.length; ; left--) {
      const { server, timeoutMs } = this.#choice.next(this.#ranked([]), performance.now());
      try {
        const connection = await connectToNats({ ...options, servers: server, timeout: timeoutMs });
        this.#steer(connection, this.#choice, options);
        return connection;
      } catch (error) {
        if (left <= 1) throw error;
      }
    }
  }

  #steer(connection: NatsConnection, choice: ServerChoice, options: ConnectionOptions): void {
    const pingMs = options.pingInterval ?? clientDefaults.pingInterval;
    const ranked = (): readonly string[] => this.#ranked(gossipedServers(connection));
    const heartbeats = pingTimer(connection);
    const pace = (): void => {
      heartbeats.interval = ranked().length > 1 ? Math.min(pingMs, pingAmongSeveralMs) : pingMs;
    };
    selectServers(connection, {
      next: () => {
        const known = ranked();
        return { ...choice.next(known, performance.now()), known };
      },
      onLost: (server) => choice.lost(server, performance.now()),
    });
    const prefer = (server: string): void => choice.prefer(server);
    this.#watch = new ServerWatch({ connection, options, servers: ranked, prefer, routineMs: this.#routineProbeMs });
    const change = this.#known?.onChange(pace);
    void connection.closed().then(() => change?.[Symbol.dispose]());
    pace();
    heartbeats.start();
  }

  /** First the servers that the cluster has now, and among those the one on this host, which fails together with it. */
  #ranked(named: readonly string[]): readonly string[] {
    const servers = [...new Set([...this.servers, ...named])];
    if (servers.length === 1) return servers;
    const told = this.#known?.present("nats") ?? [];
    const present = told.length > 0 ? told : this.#configured;
    const own = ownAddresses();
    for (const server of this.#lots.keys()) if (!servers.includes(server)) this.#lots.delete(server);
    const rank = (server: string): number => {
      const lot = this.#lots.get(server) ?? Math.random();
      this.#lots.set(server, lot);
      const endpoint = parseEndpoint(server);
      const isHere = endpoint?.kind === "tcp" && (isLoopback(endpoint.host) || own.includes(endpoint.host));
      return (present.includes(server) ? 0 : 2) + (isHere ? 0 : 1) + lot;
    };
    return servers.toSorted((a, b) => rank(a) - rank(b));
  }
}

/** None if the service's unit forbids netlink sockets. */
function ownAddresses(): readonly string[] {
  try {
    return Object.values(networkInterfaces()).flatMap((device = []) => device.map(({ address }) => address));
  } catch {
    return [];
  }
}
