/**
 * A TCP port for gRPC with and without TLS. The first byte of a connection tells which: TLS begins with 0x16, HTTP/2 with
 * a letter. So clients of a running cluster can change to TLS one after another.
 */

import { createServer, type Server as NetServer, type Socket } from "node:net";
import { createServer as createTlsServer, type TLSSocket } from "node:tls";
import { type Server, ServerCredentials } from "@grpc/grpc-js";
import type { Explanation } from "../../../core/api/cause.ts";
import { type Caller, dateRefusal, forgottenRefusal, revokedRefusal } from "../../authority/call-access.ts";
import type { Identity } from "../../authority/identity.ts";
import { readSubject } from "../../authority/subject.ts";
import { generationsIn } from "../../authority/trusted-authorities.ts";
import { isDateCode } from "../../authority/validity.ts";
import { clockProtocol, exchangeTime } from "../clock-exchange.ts";
import type { ClockReadings } from "./clock-readings.ts";

/** Addresses and ports of a connection, as grpc-js gives them to interceptors. */
export interface ConnectionEnds {
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

interface Certified {
  readonly socket: TLSSocket;
  readonly serial: string;
  readonly expiresAtMs: number;
}

const tlsFirstByte = 0x16;
/** A client that sends nothing, or does not finish its handshake, is disconnected. */
const handshakeTimeoutMs = 10_000;
/** Interval at which connections with an expired certificate are ended. */
const sweepMs = 5_000;
const refusedGraceMs = 10_000;
/** How long calls may go on after the authority of their connection has ended. grpc-js ends them at its next ping. */
const endedAuthorityGraceMs = 30_000;

export class SecurePort implements AsyncDisposable {
  readonly #identity: Identity;
  readonly #wasForgotten: ((serial: string) => boolean) | undefined;
  readonly #callers = new Map<string, Caller>();
  readonly #certified = new Set<Certified>();
  /** With the time of their arrival, by performance.now(). */
  readonly #sockets = new Map<Socket, number>();
  readonly #server: NetServer;
  readonly #resources = new DisposableStack();

  constructor(server: Server, identity: Identity, clocks?: ClockReadings, wasForgotten?: (serial: string) => boolean) {
    this.#identity = identity;
    this.#wasForgotten = wasForgotten;
    const newInjector = () => server.createConnectionInjector(ServerCredentials.createInsecure());
    let injector = newInjector();
    let { oldest } = generationsIn(identity.content.authority);
    const options = { requestCert: true, rejectUnauthorized: false, ALPNProtocols: ["h2", clockProtocol] };
    const tls = createTlsServer({ ...identity.pem, ...options, handshakeTimeout: handshakeTimeoutMs });
    tls.on("secureConnection", (socket) => {
      if (socket.alpnProtocol === clockProtocol) {
        void exchangeTime(socket, identity).then((reading) => reading && clocks?.note(reading));
        return;
      }
      this.#admit(socket, this.#identify(socket));
      injector.injectConnection(socket);
    });
    // The client has closed the connection, or speaks another version of TLS: it gets TLS's own error.
    tls.on("tlsClientError", (_, socket) => socket.destroy());
    this.#server = createServer({ noDelay: true }, (socket) => {
      this.#sockets.set(socket, performance.now());
      socket.once("close", () => this.#sockets.delete(socket));
      socket.on("error", () => socket.destroy());
      whenFirstByte(socket, (byte) => {
        if (byte === tlsFirstByte) return void tls.emit("connection", socket);
        this.#admit(socket, { kind: "plain" });
        injector.injectConnection(socket);
      });
    });
    const change = identity.onChange(() => {
      tls.setSecureContext(identity.pem);
      this.#sweep();
      const before = oldest;
      ({ oldest } = generationsIn(identity.content.authority));
      if (oldest === before) return;
      // An authority has ended. For their next call, clients connect again with their present certificates.
      injector.drain(endedAuthorityGraceMs);
      injector = newInjector();
    });
    this.#resources.use(change);
    const sweeping = setInterval(() => this.#sweep(), sweepMs).unref();
    this.#resources.defer(() => clearInterval(sweeping));
  }

  /** Returns the port. Rejects with the system's error. */
  async listen(host: string, port: number): Promise<number> {
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      this.#server.listen(port, host, () => {
        this.#server.off("error", reject);
        resolve();
      });
    });
    const address = this.#server.address();
    return typeof address === "object" && address !== null ? address.port : port;
  }

  /** Who is at the other end. Undefined: the connection is not of this port, or has ended. */
  callerAt(ends: ConnectionEnds): Caller | undefined {
    return this.#callers.get(keyOf(ends));
  }

  /** Ends connections that have not begun to speak gRPC; the gRPC server ends the others. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#resources.dispose();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const socket of this.#sockets.keys()) socket.destroy();
    await closed;
  }

  #admit(socket: Socket, caller: Caller): void {
    const key = keyOf(socket);
    this.#callers.set(key, caller);
    socket.once("close", () => this.#callers.delete(key));
  }

  #identify(socket: TLSSocket): Caller {
    const { raw, serialNumber, subjectaltname, valid_to } = socket.getPeerCertificate();
    if (raw === undefined) return { kind: "guest" };
    if (!socket.authorized) return { kind: "invalid", refusal: whyUnauthorized(String(socket.authorizationError)) };
    const subject = readSubject(this.#identity.content.cluster, subjectaltname);
    if (subject === undefined)
      return {
        kind: "invalid",
        refusal: { cause: "certificate", text: "the certificate names no member of this cluster" },
      };
    if (this.#identity.trust.revoked.includes(serialNumber)) {
      const explain = this.#wasForgotten?.(serialNumber) ? forgottenRefusal : revokedRefusal;
      return { kind: "invalid", refusal: explain(subject.name) };
    }
    const entry = { socket, serial: serialNumber, expiresAtMs: Date.parse(valid_to) };
    this.#certified.add(entry);
    socket.once("close", () => this.#certified.delete(entry));
    return { kind: "certified", subject };
  }

  /** A member with a renewed certificate connects again at once. */
  #sweep(): void {
    const { revoked, plainAccepted } = this.#identity.trust;
    for (const { socket, serial, expiresAtMs } of this.#certified)
      if (revoked.includes(serial) || expiresAtMs <= Date.now()) socket.destroy();
    // A refused client gets time to read the reason. Its next connection may have a new certificate, or meet a corrected clock.
    for (const [socket, sinceMs] of this.#sockets) {
      const kind = this.#callers.get(keyOf(socket))?.kind;
      const isRefused = kind === "invalid" || (kind === "plain" && !plainAccepted);
      if (isRefused && performance.now() - sinceMs > refusedGraceMs) socket.destroy();
    }
  }
}

function whyUnauthorized(code: string): Explanation {
  if (isDateCode(code)) return dateRefusal(code);
  const text = `the certificate was issued by another cluster's CA, or by one that was replaced (${code}): join this cluster with a token of its own`;
  return { cause: "certificate", text };
}

function keyOf({ localAddress, localPort, remoteAddress, remotePort }: ConnectionEnds): string {
  return `${localAddress} ${localPort} ${remoteAddress} ${remotePort}`;
}

/** The byte stays in the stream. */
function whenFirstByte(socket: Socket, use: (byte: number) => void): void {
  const timer = setTimeout(() => socket.destroy(), handshakeTimeoutMs);
  const end = (): void => clearTimeout(timer);
  socket.once("close", end);
  const read = (): void => {
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;
    socket.off("readable", read);
    socket.off("close", end);
    end();
    socket.unshift(chunk);
    use(chunk[0] ?? 0);
  };
  socket.on("readable", read);
}
