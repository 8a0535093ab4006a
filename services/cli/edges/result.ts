/** The result of one check of `baton edges test`. */
export interface ContractResult {
  readonly check: string;
  readonly ok: boolean;
  /** Something is missing that only some remaps need. */
  readonly warning?: true;
  readonly found: string;
}
