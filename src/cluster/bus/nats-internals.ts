/**
 * Every access to private parts of the package `nats`, version 2.29.3. An application may share the package with `baton/events`,
 * so nothing here changes how another connection behaves.
 */
import { createConnection } from "node:net";
import { type ConnectionOptions, connect, type NatsConnection } from "nats";
import { NodeTransport } from "nats/lib/src/node_transport.js";
import { connected } from "../../runtime/retry.ts";

interface PooledServer {
  readonly src: string;
  /** Another server has named it. */
  readonly gossiped: boolean;
  tlsName: string;
  /** The date of the last attempt, in milliseconds. */
  lastConnect: number;
}

interface ClientInternals {
  readonly options: ConnectionOptions;
  readonly protocol: {
    disconnected(error: unknown): Promise<void>;
    readonly heartbeats: { interval: number; start(): void };
    readonly servers: {
      servers: PooledServer[];
      currentServer: PooledServer;
      addServer(server: string): void;
      selectServer(): PooledServer | undefined;
    };
  };
}

const internalsOf = (connection: NatsConnection): ClientInternals => connection as unknown as ClientInternals;

/** An option that only baton's connections have. The client passes its options on to each transport. */
const ownMark = "closesAbandonedAttempts";
let hasWrappedTransport = false;
/** The client's own defaults. */
export const clientDefaults = { timeout: 20_000, pingInterval: 120_000 } as const;

/**
 * Like `connect`, but the connection closes each attempt that has timed out.
 *
 * The client leaves such a socket open. If the server greets late and then closes it, the client takes this for the loss of its
 * present connection, and opens a second one. Both then feed one parser: messages come twice, or mixed up.
 */
export function connectToNats(options: ConnectionOptions): Promise<NatsConnection> {
  if (!hasWrappedTransport) wrapTransport();
  const marked = { ...options, [ownMark]: true };
  return connect(marked);
}

function wrapTransport(): void {
  const { dial, discard, disconnect } = NodeTransport.prototype;
  const isOwn = ({ options }: NodeTransport): boolean => options !== undefined && ownMark in options;
  // The client keeps no reference to a socket until it is connected, so the kernel would repeat the SYN for two minutes.
  NodeTransport.prototype.dial = async function (this: NodeTransport, server) {
    if (!isOwn(this)) return await dial.call(this, server);
    const socket = createConnection({ host: server.hostname, port: server.port, noDelay: true });
    this.socket = socket;
    await connected(socket, this.options.timeout ?? clientDefaults.timeout);
    return socket.removeAllListeners("close");
  };
  // The client calls `discard` on the previous transport before each attempt.
  NodeTransport.prototype.discard = function (this: NodeTransport): void {
    discard.call(this);
    if (!isOwn(this)) return;
    // A transport that is done reports no loss.
    this.done = true;
    this.socket?.destroy();
  };
  // The client first waits until the kernel has taken all data. That never happens if the server is gone and the buffer is full.
  NodeTransport.prototype.disconnect = function (this: NodeTransport): void {
    if (isOwn(this) && this.socket?.writableLength) this.socket.destroy();
    else disconnect.call(this);
  };
  hasWrappedTransport = true;
}

/** The client reads this object again when it reconnects. */
export function liveOptions(connection: NatsConnection): ConnectionOptions {
  return internalsOf(connection).options;
}

/** The servers that other servers have named to the client. */
export function gossipedServers(connection: NatsConnection): string[] {
  const { servers } = internalsOf(connection).protocol.servers;
  return servers.filter(({ gossiped }) => gossiped).map(({ src }) => src);
}

export function presentServer(connection: NatsConnection): string {
  return internalsOf(connection).protocol.servers.currentServer.src;
}

/** The client's own list of servers, for a connection without {@link selectServers}. The next attempt goes to the first. */
export function clientPool(connection: NatsConnection): { servers(): string[]; prefer(server: string): void } {
  const pool = internalsOf(connection).protocol.servers;
  return {
    servers: () => pool.servers.map(({ src }) => src),
    prefer: (server) => void pool.servers.sort((a, b) => Number(b.src === server) - Number(a.src === server)),
  };
}

/** The client's timer for pings. A new interval applies after the next ping, or after `start`. */
export function pingTimer(connection: NatsConnection): { interval: number; start(): void } {
  return internalsOf(connection).protocol.heartbeats;
}

export interface ServerSelection {
  /** Returns the server for the next attempt. The client forgets the servers that are not in `known`. */
  next(): { readonly server: string; readonly timeoutMs: number; readonly known: readonly string[] };
  /** Called when a connection has ended, before the next attempt. */
  onLost(server: string): void;
}

/** Replaces the client's choice of a server. It has no public way to take other servers once it runs. */
export function selectServers(connection: NatsConnection, selection: ServerSelection): void {
  const { options, protocol } = internalsOf(connection);
  const pool = protocol.servers;
  pool.selectServer = () => {
    // The client empties the pool when it is closed.
    if (pool.servers.length === 0) return undefined;
    const { server, timeoutMs, known } = selection.next();
    options.timeout = timeoutMs;
    const isNew = !pool.servers.some(({ src }) => src === server);
    if (isNew) pool.addServer(server);
    pool.servers = pool.servers.filter(({ src }) => known.includes(src));
    pool.currentServer = pool.servers.find(({ src }) => src === server) ?? pool.currentServer;
    // The client would expect the name of another server in the certificate.
    if (isNew) pool.currentServer.tlsName = "";
    // After the clock has stepped back, the client would wait until the date of its last attempt.
    if (pool.currentServer.lastConnect > Date.now()) pool.currentServer.lastConnect = 0;
    return pool.currentServer;
  };
  const disconnected = protocol.disconnected.bind(protocol);
  protocol.disconnected = (error) => {
    selection.onLost(pool.currentServer.src);
    return disconnected(error);
  };
}
