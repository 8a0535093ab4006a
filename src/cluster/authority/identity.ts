/**
 * Who this process is: its certificate, its key for NATS, and what it must know to trust others. `baton join` writes the
 * file, and the running service replaces it when its certificate is renewed or the cluster's trust changes.
 */

import { X509Certificate } from "node:crypto";
import { closeSync, fstatSync, openSync, readFileSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { z } from "zod";
import { writeDurableFile } from "../../runtime/durable-file.ts";
import { ServiceError, systemCodeOf } from "../../runtime/service-error.ts";
import { mirrorOf, type SmallFile } from "../../runtime/small-files.ts";
import { nodeRoles, type Subject, userRoles } from "./role.ts";
import { issuerIn, parseAuthorities } from "./trusted-authorities.ts";
import { type Validity, validityOf } from "./validity.ts";

const trustSchema = z.strictObject({
  /** Connections without a certificate are accepted too, as while a running cluster becomes secure. */
  plainAccepted: z.boolean(),
  /** Serial numbers, hexadecimal in capital letters. */
  revoked: z.array(z.string()),
  /** Absent for members that don't gossip. */
  gossip: z
    .strictObject({
      mode: z.enum(["accept", "send", "require"]),
      /** The first one encrypts. */
      keys: z.array(z.string()).min(1),
    })
    .optional(),
});

const identitySchema = z.strictObject({
  cluster: z.string().regex(/^[a-z0-9-]{1,63}$/),
  role: z.enum([...nodeRoles, ...userRoles]),
  name: z.string().min(1).max(63),
  /** See trusted-authorities.ts. */
  authority: z.string(),
  /** PEM, like the key. */
  certificate: z.string(),
  key: z.string(),
  natsSeed: z.string().optional(),
  /** Endpoints. */
  coordinators: z.array(z.string()).min(1),
  trust: trustSchema,
});

export type Trust = z.infer<typeof trustSchema>;
export type IdentityContent = z.infer<typeof identitySchema>;

/** Only the owner may read or write an identity. */
const othersMask = 0o077;

export class Identity {
  #content: IdentityContent;
  #context: SecureContext | undefined;
  #revocation: string | undefined;
  #isStored = true;
  #follows = false;
  readonly #file: string | undefined;
  readonly #listeners = new Set<() => void>();

  /** `file`: where changes are stored. */
  constructor(content: IdentityContent, file?: string) {
    this.#content = content;
    this.#file = file;
  }

  /** Throws a ServiceError whose message shows nothing of the file. */
  static read(file: string): Identity {
    return new Identity(readIdentity(file), file);
  }

  /** As `read`, for a program whose file a command may renew. Each new connection uses what the file has then. */
  static follow(file: string): Identity {
    const identity = Identity.read(file);
    identity.#follows = true;
    return identity;
  }

  get content(): IdentityContent {
    return this.#content;
  }

  get file(): string | undefined {
    return this.#file;
  }

  get subject(): Subject {
    return this.#content;
  }

  get trust(): Trust {
    return this.#content.trust;
  }

  get serial(): string {
    return new X509Certificate(this.#content.certificate).serialNumber;
  }

  get isRevoked(): boolean {
    return this.#revocation !== undefined;
  }

  /** The refusal from which this process has learnt of its revocation. */
  get revocation(): string | undefined {
    return this.#revocation;
  }

  /** Not stored: by now, `baton join` may have written a new identity to the file. */
  noteRevoked(refusal = ""): void {
    if (this.isRevoked) return;
    this.#revocation = refusal;
    for (const listener of [...this.#listeners]) listener();
  }

  get expiresAtMs(): number {
    return this.validity.expiresAtMs;
  }

  get validity(): Validity {
    return validityOf(this.#content.certificate);
  }

  /** Certificate, key and authority for connections that begin now. */
  get context(): SecureContext {
    this.#catchUp();
    this.#context ??= createSecureContext(this.pem);
    return this.#context;
  }

  /** The certificate is sent with its authority, which a joining host compares with its token. */
  get pem(): { readonly ca: string; readonly cert: string; readonly key: string } {
    this.#catchUp();
    const { authority, certificate, key } = this.#content;
    const ca = parseAuthorities(authority).trusted.join("\n");
    return { ca, cert: `${certificate}\n${issuerIn(authority, certificate) ?? ca}`, key };
  }

  #catchUp(): void {
    try {
      if (this.#follows && this.#isStored) this.reload();
    } catch {
      // What was read before is still valid.
    }
  }

  /**
   * Applies the change at once, and stores it. Throws if the file can't be written; the change still applies, and the next call
   * tries to store it again.
   */
  replace(change: Partial<IdentityContent>): void {
    this.#catchUp();
    const next = { ...this.#content, ...change };
    if (JSON.stringify(next) !== JSON.stringify(this.#content)) {
      this.#content = next;
      this.#context = undefined;
      this.#isStored = false;
      for (const listener of [...this.#listeners]) listener();
    }
    if (this.#isStored || this.#file === undefined) return;
    writeSecretFile(this.#file, `${JSON.stringify(this.#content, undefined, 2)}\n`);
    this.#isStored = true;
  }

  /** Reads the file again, after another process has changed it. */
  reload(): void {
    if (this.#file === undefined) return;
    const next = readIdentity(this.#file);
    if (JSON.stringify(next) === JSON.stringify(this.#content)) return;
    this.#content = next;
    this.#context = undefined;
    for (const listener of [...this.#listeners]) listener();
  }

  /** Takes a certificate that the coordinator of this host has written to the file. One of `baton join` needs a restart. */
  takeRenewed(): void {
    if (this.#file === undefined) return;
    const { name, natsSeed } = readIdentity(this.#file);
    if (name === this.#content.name && natsSeed === this.#content.natsSeed) this.reload();
  }

  onChange(listener: () => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }
}

function parseIdentity(text: string): IdentityContent | undefined {
  try {
    const parsed = identitySchema.safeParse(JSON.parse(text));
    return parsed.success ? parsed.data : undefined;
  } catch {
    return undefined;
  }
}

function readIdentity(file: string): IdentityContent {
  const content = parseIdentity(readSecretFile(file, "identity"));
  if (content !== undefined) return content;
  throw new ServiceError(`identity ${file}: not an identity that baton has written; run  baton join  with a new token`);
}

/** Throws a ServiceError if the file can't be read, or if others can read it. */
export function readSecretFile(file: string, what: string): string {
  let found: Pick<SmallFile, "text" | "mode">;
  try {
    found = readWithMode(file);
  } catch (error) {
    const cause = systemCodeOf(error) ?? "unknown error";
    const origin =
      what === "identity"
        ? "`baton users add` creates it for a user, and `baton join` for a host"
        : "`baton join` writes it";
    throw new ServiceError(`${what} ${file}: can't be read (${cause}); ${origin}`);
  }
  if ((found.mode & othersMask) !== 0)
    throw new ServiceError(`${what} ${file}: other users can read it; run  chmod 600 ${file}`);
  return found.text;
}

function readWithMode(file: string): Pick<SmallFile, "text" | "mode"> {
  const mirror = mirrorOf(file);
  if (mirror !== undefined) {
    const found = mirror.read(file);
    if (found === undefined) throw Object.assign(new Error(`${file} does not exist`), { code: "ENOENT" });
    return found;
  }
  const handle = openSync(file, "r");
  try {
    return { mode: fstatSync(handle).mode, text: readFileSync(handle, "utf8") };
  } finally {
    closeSync(handle);
  }
}

/** After a crash, the file has either the old or the new content. */
export function writeSecretFile(file: string, text: string): void {
  writeDurableFile(file, text, { temporary: `${file}.${process.pid}.new`, makesDirectory: true });
}
