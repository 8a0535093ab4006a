/** Finds the NATS servers that refuse a key. */
import { connect, ErrorCode, NatsError, nkeyAuthenticator } from "nats";
import type { Identity } from "../authority/identity.ts";
import { tlsOf } from "./nats-credentials.ts";
import { plainServers } from "./nats-fault.ts";

const timeoutMs = 1_000;

/** A server that can't be reached is not among them. The names contain no credentials. */
export async function serversRefusing(seed: string, servers: readonly string[], identity: Identity): Promise<string[]> {
  const options = { authenticator: nkeyAuthenticator(Buffer.from(seed)), reconnect: false, timeout: timeoutMs };
  const refusing = servers.map(async (server) => {
    try {
      await (await connect({ ...options, ...tlsOf(identity), servers: server, name: "reload check" })).close();
      return [];
    } catch (error) {
      return error instanceof NatsError && error.code === ErrorCode.AuthorizationViolation
        ? [plainServers([server])]
        : [];
    }
  });
  return (await Promise.all(refusing)).flat();
}
