/**
 * Time limits for gRPC's attempts to connect, and every access to private parts of grpc-js 1.14.7.
 *
 * grpc-js has no such limit. It waits as long as the kernel repeats its SYN, at last once a minute, and for ever at a server
 * that accepts and says nothing. Only the given client changes, because an application may share the package.
 */
import type { ClientHttp2Session } from "node:http2";
import { connect, type NetConnectOpts, type Socket } from "node:net";
import type { Client } from "@grpc/grpc-js";
import { connected } from "../../../runtime/retry.ts";
import { connectTimeoutMs, greetingTimeoutMs } from "../limits.ts";

interface SecureConnector {
  waitForReady(): Promise<void>;
  connect(socket: Socket): Promise<{ readonly socket: Socket }>;
}

/** It makes the connections to one address of a server, one attempt at a time. */
interface Connector {
  connect(address: NetConnectOpts, secure: SecureConnector, options: unknown): Promise<unknown>;
  tcpConnect(address: NetConnectOpts): Promise<Socket>;
}

interface Subchannel {
  getRealSubchannel(): { readonly transport: { readonly session: ClientHttp2Session } | null };
}

interface ChannelInternals {
  readonly internalChannel: {
    readonly currentPicker: { readonly subchannel?: Subchannel };
    readonly subchannelPool: { getOrCreateSubchannel(...terms: unknown[]): { readonly connector: Connector } };
  };
}

/** The connection that the client's next call would use. Undefined if the client has none. */
export function sessionOf(client: Client): ClientHttp2Session | undefined {
  const { subchannel } = (client.getChannel() as unknown as ChannelInternals).internalChannel.currentPicker;
  const session = subchannel?.getRealSubchannel().transport?.session;
  return session?.closed === false && !session.destroyed ? session : undefined;
}

/** The client must have a pool of subchannels of its own, and must not have begun to connect. It uses no proxy. */
export function limitAttempts(client: Client): void {
  const pool = (client.getChannel() as unknown as ChannelInternals).internalChannel.subchannelPool;
  const subchannelOf = pool.getOrCreateSubchannel.bind(pool);
  const limited = new WeakSet<Connector>();
  pool.getOrCreateSubchannel = (...terms) => {
    const subchannel = subchannelOf(...terms);
    if (!limited.has(subchannel.connector)) limitConnector(subchannel.connector);
    limited.add(subchannel.connector);
    return subchannel;
  };
}

function limitConnector(connector: Connector): void {
  const attempt = connector.connect.bind(connector);
  /** The socket of the attempt that is under way. */
  let pending: Socket | undefined;
  connector.tcpConnect = (address) => {
    pending = connect(address);
    return connected(pending, connectTimeoutMs);
  };
  connector.connect = async (address, secure, options) => {
    let timer: NodeJS.Timeout | undefined;
    const giveUp = (): void => void pending?.destroy(new Error(`no greeting within ${greetingTimeoutMs / 1_000} s`));
    const timed: SecureConnector = {
      waitForReady: () => secure.waitForReady(),
      connect: async (socket) => {
        timer = setTimeout(giveUp, greetingTimeoutMs).unref();
        const secured = await secure.connect(socket);
        pending = secured.socket;
        return secured;
      },
    };
    try {
      return await attempt(address, timed, options);
    } finally {
      clearTimeout(timer);
      pending = undefined;
    }
  };
}
