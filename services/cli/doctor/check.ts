/** Results of the checks of `baton doctor`. */

export type CheckState =
  | "ok"
  /** A feature is missing that only some uses need. */
  | "limited"
  | "failed"
  /** The check could not run. */
  | "unknown";

export interface CheckResult {
  readonly name: string;
  readonly state: CheckState;
  readonly found: string;
  /** Suggested action; absent if none is needed. */
  readonly next?: string;
  /** The shell commands that `--fix` runs. */
  readonly fixes?: readonly string[];
}
