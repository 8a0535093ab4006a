/** Connections of a control host to NATS with its own keys, which work while the store is closed. */
import { connect, type NatsConnection } from "nats";
import type { Identity } from "../../cluster/authority/identity.ts";
import { authenticatorOf, type NatsKey } from "../../cluster/authority/nats-key.ts";
import { BusError } from "../../cluster/bus/bus.ts";
import { tlsOf } from "../../cluster/bus/nats-credentials.ts";
import { connectFault } from "../../cluster/bus/nats-fault.ts";
import type { ControlHost } from "./plan.ts";

const connectTimeoutMs = 10_000;

export interface Access {
  readonly host: ControlHost;
  readonly key: NatsKey;
  readonly identity: Identity;
}

/** Throws BusError if the host's server can't be reached. */
export async function atServer<T>(
  { host, key, identity }: Access,
  work: (connection: NatsConnection) => Promise<T>,
): Promise<T> {
  const connection = await connect({
    servers: host.endpoints.nats,
    name: `control host of ${identity.subject.name}`,
    authenticator: authenticatorOf(key.seed),
    reconnect: false,
    timeout: connectTimeoutMs,
    ...tlsOf(identity),
  }).catch((error: unknown) => {
    throw new BusError(`could not connect to the NATS server of ${host.name}: ${connectFault(error)}`);
  });
  try {
    return await work(connection);
  } finally {
    await connection.close();
  }
}
