/** Incompatible changes of the exported types that were made on purpose since the baseline. Empty it when you renew that. */
import type { TypeChange } from "./compare.ts";

export interface Exception extends Pick<TypeChange, "at" | "kind"> {
  /** A sentence of docs/upgrading.md that tells users of the change. */
  readonly told: string;
}

export const exceptions: readonly Exception[] = [];
