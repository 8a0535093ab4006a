/** Asks for the trust, and exchanges receipts on the way. So a restored coordinator never makes a member forget a revocation. */

import type { Logger } from "../../../runtime/log.ts";
import { type AccessReceiptFile, digestOfReceipts } from "../../authority/access-receipt.ts";
import type { GetTrustRequest, Trust } from "../../gen/baton/v1/authority.ts";

export type GetTrust = (request: GetTrustRequest) => Promise<Trust>;

export class TrustCall {
  readonly #file: AccessReceiptFile;
  readonly #log: Logger;

  constructor(file: AccessReceiptFile, log: Logger) {
    this.#file = file;
    this.#log = log;
  }

  async ask(call: GetTrust): Promise<Trust> {
    const { receipts } = this.#file;
    const digest = digestOfReceipts(receipts);
    const first = await call({ held: { digest, receipts: [] } });
    const answer = first.receipts?.show ? await call({ held: { digest, receipts: [...receipts] } }) : first;
    try {
      if (answer.receipts?.receipts.length) this.#file.replace(answer.receipts.receipts);
    } catch (error) {
      this.#log.warn({ error }, "could not save the receipts of the access records");
    }
    return answer;
  }
}
