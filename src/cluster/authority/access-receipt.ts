/**
 * A member's receipts of access records: encrypted copies that it keeps beside its identity, and shows to the coordinators
 * whenever these have other ones. See GetTrustRequest in authority.proto.
 */
import { createHash } from "node:crypto";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { writeSecretFile } from "./identity.ts";

export interface HeldReceipts {
  readonly digest: Uint8Array;
  /** Empty unless a coordinator has asked for them. */
  readonly receipts: readonly Uint8Array[];
}

export interface ReceiptAnswer {
  /** The member must ask again, with its receipts. */
  readonly show: boolean;
  /** Empty: the member keeps those that it has. */
  readonly receipts: readonly Buffer[];
}

const digests = new WeakMap<Uint8Array, Buffer>();

export function digestOfReceipts(receipts: readonly Uint8Array[]): Buffer {
  const all = createHash("sha256");
  for (const receipt of receipts) {
    const digest = digests.get(receipt) ?? createHash("sha256").update(receipt).digest();
    digests.set(receipt, digest);
    all.update(digest);
  }
  return all.digest();
}

export class AccessReceiptFile {
  readonly #file: string | undefined;
  #receipts: readonly Buffer[];

  /** A file that is missing or can't be read counts as empty. Without an identity's file they are kept in memory. */
  constructor(identityFile: string | undefined) {
    this.#file = identityFile && `${identityFile}.receipts`;
    try {
      const lines = (readDurableFile(this.#file ?? "") ?? "").split("\n");
      this.#receipts = lines.filter((line) => line !== "").map((line) => Buffer.from(line, "base64"));
    } catch {
      this.#receipts = [];
    }
  }

  get receipts(): readonly Buffer[] {
    return this.#receipts;
  }

  /** Throws if the file can't be written. The receipts are replaced in memory nevertheless. */
  replace(receipts: readonly Buffer[]): void {
    this.#receipts = receipts;
    if (this.#file !== undefined)
      writeSecretFile(this.#file, receipts.map((receipt) => `${receipt.toString("base64")}\n`).join(""));
  }
}
