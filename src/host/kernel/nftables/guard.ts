/** Writes the guard table of this process. src/host/dataplane/nft/guard-table.ts describes it. */
import { removeGuard } from "../../dataplane/nft/guard-table.ts";
import { Nftables } from "./nftables.ts";

export class Guard implements Disposable {
  /** The table belongs to the socket of this context, so only the guard may use it. */
  readonly #nftables = new Nftables();
  #written: string | undefined;

  has(ruleset: string | undefined): boolean {
    return ruleset === this.#written;
  }

  /**
   * Replaces the guard, or removes it if `ruleset` is undefined. Returns why the kernel refused it; then the next call
   * tries again.
   */
  set(ruleset: string | undefined): string | undefined {
    if (this.has(ruleset)) return undefined;
    const outcome = this.#nftables.run(ruleset ?? removeGuard);
    if (!outcome.ok) return outcome.message;
    this.#written = ruleset;
    return undefined;
  }

  [Symbol.dispose](): void {
    this.#nftables[Symbol.dispose]();
  }
}
