/**
 * A member and a coordinator tell each other their time. A wrong clock makes certificates seem invalid, so this can't be a
 * gRPC call. It is a protocol of its own on the same TLS port, which ignores the dates of certificates and carries nothing else.
 * Its results only appear in reports.
 */
import { once } from "node:events";
import { connect, type TLSSocket } from "node:tls";
import { systemClock } from "../../runtime/clock.ts";
import { parseEndpoint } from "../../runtime/endpoint.ts";
import type { Identity } from "../authority/identity.ts";
import type { Subject } from "../authority/role.ts";
import { readSubject } from "../authority/subject.ts";
import { issuerIn } from "../authority/trusted-authorities.ts";
import { type Validity, validityOf } from "../authority/validity.ts";

/** For ALPN. Versions up to 0.4.0 refuse it. */
export const clockProtocol = "baton-clock";
/** A member repeats the exchange at this interval, while it has a reason. */
export const exchangeIntervalMs = 20_000;
const exchangeTimeoutMs = 3_000;

/** The other side of an exchange. */
export interface ClockReading extends Subject {
  readonly nowMs: number;
  readonly serial: string;
  readonly validity: Validity;
}

/** Both sides call it after the handshake. Undefined if the peer is no member, is revoked, or does not answer. */
export async function exchangeTime(socket: TLSSocket, identity: Identity): Promise<ClockReading | undefined> {
  socket.on("error", () => socket.destroy());
  try {
    const { raw, serialNumber: serial, subjectaltname } = socket.getPeerCertificate();
    const { cluster, authority, trust } = identity.content;
    const subject = readSubject(cluster, subjectaltname);
    if (subject === undefined || issuerIn(authority, raw) === undefined || trust.revoked.includes(serial))
      return undefined;
    socket.write(`${Date.now()}\n`);
    // A coordinator closes the connection of a revoked member without an answer.
    const closed = new AbortController();
    socket.once("close", () => closed.abort());
    // So few bytes are one record of TLS, and arrive together.
    const [line] = await once(socket, "data", { signal: systemClock.timeout(exchangeTimeoutMs, closed.signal) });
    if (!/^\d{1,15}\n$/.test(String(line))) return undefined;
    return { ...subject, serial, nowMs: Number(String(line)), validity: validityOf(raw) };
  } catch {
    return undefined;
  } finally {
    socket.destroySoon();
  }
}

/** By how much this host's clock is ahead of a coordinator's. Undefined if no coordinator answers there. */
export async function compareClock(
  endpoint: string,
  identity: Identity,
  signal: AbortSignal,
): Promise<{ readonly coordinator: string; readonly aheadMs: number } | undefined> {
  const parsed = parseEndpoint(endpoint);
  if (parsed?.kind !== "tcp") return undefined;
  // `exchangeTime` checks the certificate.
  const options = { secureContext: identity.context, ALPNProtocols: [clockProtocol], rejectUnauthorized: false };
  const socket = connect({ host: parsed.host, port: parsed.port, ...options });
  try {
    await once(socket, "secureConnect", { signal: systemClock.timeout(exchangeTimeoutMs, signal) });
  } catch {
    socket.on("error", () => undefined).destroy();
    return undefined;
  }
  const reading = await exchangeTime(socket, identity);
  return reading?.role === "coordinator"
    ? { coordinator: reading.name, aheadMs: Date.now() - reading.nowMs }
    : undefined;
}
