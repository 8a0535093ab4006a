/** Writes the guard table of this process. src/host/dataplane/nft/guard-table.ts describes it. */
import { OwnedTables } from "./owned-tables.ts";

export class Guard implements Disposable {
  readonly #tables = new OwnedTables();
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
    const refusal = this.#tables.replace(ruleset ?? "");
    if (refusal === undefined) this.#written = ruleset;
    return refusal;
  }

  [Symbol.dispose](): void {
    this.#tables[Symbol.dispose]();
  }
}
