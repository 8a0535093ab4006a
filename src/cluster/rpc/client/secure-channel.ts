/**
 * Connections of gRPC clients: with TLS as soon as this process has an identity. While the cluster becomes secure, a
 * server that does not speak TLS yet is used without it. A server whose certificate does not count is never used.
 */

import { connect as connectSocket, type Socket } from "node:net";
import { connect as connectTls, type PeerCertificate } from "node:tls";
import { type CallCredentials, ChannelCredentials, credentials } from "@grpc/grpc-js";
import { connected } from "../../../runtime/retry.ts";
import { systemCodeOf } from "../../../runtime/service-error.ts";
import { mayServe, needsTls } from "../../authority/call-access.ts";
import type { Identity, Trust } from "../../authority/identity.ts";
import { readSubject } from "../../authority/subject.ts";
import { issuerIn } from "../../authority/trusted-authorities.ts";
import { isDateCode } from "../../authority/validity.ts";
import { connectTimeoutMs } from "../limits.ts";

type SecureConnector = ReturnType<ChannelCredentials["_createSecureConnector"]>;
type SecureConnection = Awaited<ReturnType<SecureConnector["connect"]>>;

const handshakeTimeoutMs = 5_000;
/** How long a server without TLS is used without trying TLS again. */
const plainMs = 60_000;
/** How long a connection stays after the authority of its server has ended. */
const endedAuthorityGraceMs = 60_000;
/** How OpenSSL and Node report that the other side does not speak TLS. */
const notTls =
  /wrong version number|packet length too long|unknown protocol|http request|ECONNRESET|socket disconnected/i;

/** By address and port of the server: until when it is used without TLS, by performance.now(). */
const plainServers = new Map<string, number>();

export class MemberCredentials extends ChannelCredentials {
  readonly #identity: Identity;
  readonly #service: string;

  /** `service`: the full name of the gRPC service that is called. */
  constructor(identity: Identity, service: string) {
    super();
    this.#identity = identity;
    this.#service = service;
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(_target: unknown, _options: unknown, calls?: CallCredentials): SecureConnector {
    return {
      connect: (socket) => secured(socket, this.#identity, this.#service),
      waitForReady: async () => {},
      getCallCredentials: () => calls ?? credentials.createEmpty(),
      destroy: () => {},
    };
  }
}

async function secured(socket: Socket, identity: Identity, service: string): Promise<SecureConnection> {
  const { remoteAddress: host, remotePort: port } = socket;
  // A Unix socket: its file decides who may connect.
  if (host === undefined || port === undefined) return { socket, secure: false };
  const server = `${host} ${port}`;
  const plain = (open: Socket): SecureConnection => {
    endWhen(open, identity, ({ plainAccepted }) => !plainAccepted);
    return { socket: open, secure: false };
  };
  // No server answers calls about certificates without TLS.
  const mayBePlain = identity.trust.plainAccepted && !needsTls(service);
  if (mayBePlain && (plainServers.get(server) ?? 0) > performance.now()) return plain(socket);
  try {
    return { socket: await handshake(socket, identity, service), secure: true };
  } catch (error) {
    socket.destroy();
    const cause = error instanceof Error ? error.message : String(error);
    if (!notTls.test(cause)) throw new Error(explained(error, cause));
    if (!mayBePlain)
      throw new Error(`the server does not speak TLS: give it an identity with \`baton join\` (${cause})`);
    plainServers.set(server, performance.now() + plainMs);
    return plain(await connected(connectSocket({ host, port, noDelay: true }), connectTimeoutMs));
  }
}

async function handshake(socket: Socket, identity: Identity, service: string): Promise<Socket> {
  const { promise, resolve, reject } = Promise.withResolvers<Socket>();
  const checkServerIdentity = (_: string, certificate: PeerCertificate): Error | undefined => {
    return serverFault(certificate, identity, service);
  };
  const options = { socket, secureContext: identity.context, ALPNProtocols: ["h2"], checkServerIdentity };
  const tls = connectTls(options, () => {
    const { serialNumber, raw } = tls.getPeerCertificate();
    endWithAuthority(tls, identity, raw);
    endWhen(tls, identity, ({ revoked }) => revoked.includes(serialNumber));
    resolve(tls);
  });
  tls.once("error", reject);
  tls.once("close", () => reject(new Error("the server ended the connection: socket disconnected")));
  const timer = setTimeout(() => reject(new Error("no TLS handshake in time")), handshakeTimeoutMs);
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
  }
}

/** Ends the connection when its server is no longer trusted. */
function endWhen(socket: Socket, identity: Identity, isRefused: (trust: Trust) => boolean): void {
  const change = identity.onChange(() => {
    if (isRefused(identity.trust)) socket.destroy();
  });
  socket.once("close", () => change[Symbol.dispose]());
}

/** A server of the cluster ends such a connection sooner. */
function endWithAuthority(socket: Socket, identity: Identity, certificate: Buffer): void {
  const change = identity.onChange(() => {
    if (issuerIn(identity.content.authority, certificate) !== undefined) return;
    change[Symbol.dispose]();
    setTimeout(() => socket.destroy(), endedAuthorityGraceMs).unref();
  });
  socket.once("close", () => change[Symbol.dispose]());
}

/** The library has checked the authority and the times already. */
function serverFault(certificate: PeerCertificate, identity: Identity, service: string): Error | undefined {
  const { subjectaltname, serialNumber } = certificate;
  const subject = readSubject(identity.content.cluster, subjectaltname);
  if (subject === undefined) return new Error("the server's certificate names no member of this cluster");
  if (identity.trust.revoked.includes(serialNumber))
    return new Error(`the certificate of the server ${subject.name} is revoked`);
  if (mayServe(subject.role, service)) return undefined;
  return new Error(`the server is the ${subject.role} ${subject.name}, which may not answer calls of ${service}`);
}

function explained(error: unknown, cause: string): string {
  const code = systemCodeOf(error) ?? "";
  // The caller finds the cause by the code in the text.
  if (isDateCode(code)) return `the server's certificate is not valid now (${code}): check the clocks of both hosts`;
  if (code.includes("SELF_SIGNED") || code.includes("VERIFY") || code.includes("ISSUER"))
    return `the server's certificate was issued by another cluster's CA (${code}), or this identity has missed a rotation of the CA`;
  return cause;
}
