/**
 * Proof that a flow event comes from the instance that it names, and when. The sender signs the event with the key of its
 * certificate and attaches the certificate. A tracker needs no secret to check that, so it can run on any instance.
 *
 * The time keeps old events from being published again. Trackers recognise recent repetitions by themselves (SPEC E1).
 * NATS refuses revoked senders; what they published before stays valid, so that all copies of a shard agree. The same holds
 * for events from before the end of an authority.
 */
import { createPrivateKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import type { Identity } from "./identity.ts";
import type { Subject } from "./role.ts";
import { readSubject } from "./subject.ts";
import { parseAuthorities } from "./trusted-authorities.ts";

const signersMax = 20_000;
/** The date of an event and the clock of nats-server may differ by this much. */
export const clockDifferenceMaxMs = 3_600_000;
/** Time, signature and certificate. */
const form = /^(\d{1,15})\.([A-Za-z0-9+/=]{1,128})\.([A-Za-z0-9+/=]{1,4096})$/;

export interface ProvenEvent {
  /** The instance that the event names; empty for a coordinator. */
  readonly sender: string;
  readonly data: Uint8Array;
  /** Empty: none. */
  readonly proof: string;
  /** When nats-server stored the event. */
  readonly storedAtMs: number;
}

interface Signer extends Subject {
  readonly publicKey: KeyObject;
  readonly expiresAtMs: number;
}

export class FlowProof {
  readonly #identity: Identity;
  /** By certificate, as the proof has it. */
  readonly #signers = new Map<string, Signer>();
  /** The authorities by which the signers were checked. */
  #authority = "";
  #own: { readonly pem: string; readonly key: KeyObject; readonly certificate: string } | undefined;

  constructor(identity: Identity) {
    this.#identity = identity;
  }

  prove(data: Uint8Array, nowMs: number): string {
    const { certificate: pem, key } = this.#identity.content;
    if (this.#own?.pem !== pem)
      this.#own = { pem, key: createPrivateKey(key), certificate: new X509Certificate(pem).raw.toString("base64") };
    const signature = sign("sha256", signedBytes(nowMs, data), this.#own.key);
    return `${nowMs}.${signature.toString("base64")}.${this.#own.certificate}`;
  }

  /** Why the event must not be applied; undefined: it may. */
  async fault({ sender, data, proof, storedAtMs }: ProvenEvent): Promise<string | undefined> {
    const name = sender === "" ? "a coordinator" : sender;
    if (proof === "")
      return this.#identity.trust.plainAccepted ? undefined : `nothing proves that it comes from ${name}`;
    const [, time = "", signature = "", certificate = ""] = form.exec(proof) ?? [];
    if (this.#authority !== this.#identity.content.authority) this.#signers.clear();
    this.#authority = this.#identity.content.authority;
    const signer = this.#signers.get(certificate) ?? this.#readSigner(certificate);
    if (signer === undefined) return `it names ${name}, and has no certificate of this cluster`;
    if (!(await isSigned(signedBytes(Number(time), data), signer.publicKey, signature)))
      return `it names ${name}, and its signature is wrong`;
    const isOwn = sender === "" ? signer.role === "coordinator" : signer.role === "agent" && signer.name === sender;
    if (!isOwn) return `the ${signer.role} ${signer.name} has posed as ${name}`;
    if (signer.expiresAtMs < storedAtMs) return `the certificate of ${name} had expired`;
    if (Math.abs(storedAtMs - Number(time)) <= clockDifferenceMaxMs) return undefined;
    return `it was published again, or the clock of ${name} differs by more than an hour from that of nats-server`;
  }

  #readSigner(text: string): Signer | undefined {
    const { authority, cluster } = this.#identity.content;
    const certificate = parseCertificate(text);
    if (certificate === undefined) return undefined;
    const { trusted, ended } = parseAuthorities(authority);
    const issuer = [
      ...trusted.map((pem) => ({ certificate: pem, endedAtMs: Number.POSITIVE_INFINITY })),
      ...ended,
    ].find((one) => certificate.verify(new X509Certificate(one.certificate).publicKey));
    if (issuer === undefined) return undefined;
    const subject = readSubject(cluster, certificate.subjectAltName);
    if (subject === undefined) return undefined;
    const expiresAtMs = Math.min(Date.parse(certificate.validTo), issuer.endedAtMs + clockDifferenceMaxMs);
    const signer = { ...subject, publicKey: certificate.publicKey, expiresAtMs };
    if (this.#signers.size >= signersMax) this.#signers.clear();
    this.#signers.set(text, signer);
    return signer;
  }
}

/** The prefix differs from everything that TLS signs with the same key. */
function signedBytes(atMs: number, data: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from(`baton flow event ${atMs}.`), data]);
}

/** Runs in the thread pool, so that look-ups do not wait for it. */
function isSigned(bytes: Buffer, key: KeyObject, signature: string): Promise<boolean> {
  return new Promise((resolve) => {
    verify("sha256", bytes, key, Buffer.from(signature, "base64"), (error, valid) => resolve(error === null && valid));
  });
}

function parseCertificate(base64: string): X509Certificate | undefined {
  try {
    return new X509Certificate(Buffer.from(base64, "base64"));
  } catch {
    return undefined;
  }
}
