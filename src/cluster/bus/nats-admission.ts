/** Finds the NATS servers that have not loaded a change: they refuse a key, or have a certificate of another authority. */
import { connect, ErrorCode, NatsError } from "nats";
import type { Identity } from "../authority/identity.ts";
import { authenticatorOf } from "../authority/nats-key.ts";
import { credentialsOf, tlsOf } from "./nats-credentials.ts";
import { plainServers } from "./nats-fault.ts";

const timeoutMs = 1_000;

/** A server that can't be reached is not among them. The names contain no credentials. */
export async function serversRefusing(
  seed: string,
  servers: readonly string[],
  identity: Identity,
  timeout: number = timeoutMs,
): Promise<string[]> {
  const options = { authenticator: authenticatorOf(seed), reconnect: false, timeout };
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

/** A server that can't be reached or has no TLS is not among them. `authority`: PEM. */
export async function serversOutside(
  authority: string,
  servers: readonly string[],
  identity: Identity,
): Promise<string[]> {
  const options = {
    ...credentialsOf(identity),
    tls: { ca: authority },
    reconnect: false,
    timeout: timeoutMs,
    name: "certificate check",
  };
  const outside = servers.map(async (server) => {
    try {
      await (await connect({ ...options, servers: server })).close();
      return [];
    } catch (error) {
      const code = error instanceof Error && "code" in error ? String(error.code) : "";
      return /SELF_SIGNED|VERIFY|ISSUER|SIGNATURE/.test(code) ? [plainServers([server])] : [];
    }
  });
  return (await Promise.all(outside)).flat();
}
