/**
 * The calls with which a host joins. It has no certificate yet, and trusts a coordinator only if the authority's hash is
 * that of its token.
 */
import { X509Certificate } from "node:crypto";
import { hostname } from "node:os";
import { connect, type DetailedPeerCertificate } from "node:tls";
import { parseEndpoint } from "../../../runtime/endpoint.ts";
import { ServiceError } from "../../../runtime/service-error.ts";
import { Identity } from "../../authority/identity.ts";
import { readSubject } from "../../authority/subject.ts";
import { authorityHash, type Token, unusableName } from "../../authority/token.ts";
import { AuthorityServiceClient, type JoinRequest, type JoinResponse } from "../../gen/baton/v1/authority.ts";
import { dial, unary } from "./client.ts";

const connectTimeoutMs = 5_000;
const joinDeadlineMs = 15_000;

/** A client that checks servers and has no certificate of its own. */
export function guestIdentity(cluster: string, authority: string): Identity {
  return new GuestIdentity({
    ...{ cluster, role: "view", name: "guest", authority, certificate: "", key: "" },
    coordinators: ["127.0.0.1:1"],
    trust: { plainAccepted: false, revoked: [] },
  });
}

class GuestIdentity extends Identity {
  override get pem() {
    return { ca: this.content.authority } as { ca: string; cert: string; key: string };
  }
}

export type JoinKeys = Omit<JoinRequest, "token" | "secret" | "names" | "name">;

/** Nobody has answered at the endpoint. */
export class NoCoordinator extends ServiceError {}

export interface JoinAnswer extends JoinResponse {
  readonly cluster: string;
}

/** Throws a ServiceError, or the ServiceError of grpc-js if the coordinator refuses. */
export async function join(endpoint: string, token: Token, asked: JoinKeys, signal: AbortSignal): Promise<JoinAnswer> {
  const fault = unusableName(token);
  if (fault !== undefined) throw new ServiceError(fault);
  const { cluster, authority } = await meetCoordinator(endpoint, token);
  const client = dial(AuthorityServiceClient, endpoint, {}, guestIdentity(cluster, authority));
  try {
    const request = { ...asked, names: [hostname()], name: token.name, token: token.id, secret: token.secret };
    return { cluster, ...(await unary(client, "join", request, { signal, deadlineMs: joinDeadlineMs })) };
  } finally {
    client.close();
  }
}

/** Fetches the coordinator's certificates without trusting it, and compares the authority's with the token. */
export async function meetCoordinator(endpoint: string, token: Token): Promise<{ cluster: string; authority: string }> {
  const parsed = parseEndpoint(endpoint);
  if (parsed?.kind !== "tcp") throw new ServiceError(`${endpoint}: expected the host:port of a coordinator`);
  const { promise, resolve, reject } = Promise.withResolvers<DetailedPeerCertificate>();
  const socket = connect(
    // The certificates are checked below, by the hash in the token.
    {
      host: parsed.host,
      port: parsed.port,
      rejectUnauthorized: false,
      ALPNProtocols: ["h2"],
      timeout: connectTimeoutMs,
    },
    () => resolve(socket.getPeerCertificate(true)),
  );
  socket.once("error", reject);
  socket.once("timeout", () => reject(new Error(`no answer within ${connectTimeoutMs} ms`)));
  try {
    const leaf = await promise;
    const issuer = leaf.issuerCertificate;
    if (issuer?.raw === undefined || authorityHash(issuer.raw) !== token.authority)
      throw new ServiceError(
        `${endpoint} belongs to another cluster than the token, or its CA was replaced: check the address, or ask for a new token`,
      );
    const cluster = /URI:baton:\/\/([a-z0-9-]+)\//.exec(leaf.subjectaltname ?? "")?.[1] ?? "";
    if (readSubject(cluster, leaf.subjectaltname)?.role !== "coordinator")
      throw new ServiceError(`${endpoint} is not a coordinator: name the host on which \`baton init\` ran`);
    return { cluster, authority: new X509Certificate(issuer.raw).toString() };
  } catch (error) {
    if (error instanceof ServiceError) throw error;
    const cause = error instanceof Error ? error.message : String(error);
    throw new NoCoordinator(
      `${endpoint}: no coordinator with TLS answers there (${cause}); check the address, and run  baton status  on that host`,
    );
  } finally {
    socket.destroy();
  }
}
