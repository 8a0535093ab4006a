/** What the benchmark of busy hosts needs of a way to move an address. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";

export interface Move extends AsyncDisposable {
  readonly address: string;
  readonly namespaces: Readonly<Record<"source" | "target" | "client", string>>;
  /** Runs the command that shows the number of connections. */
  show(): Promise<unknown>;
  /** Returns when the source drains. */
  begin(): Promise<unknown>;
  /** Resets all connections gradually, and returns when the source is free. */
  cut(): Promise<unknown>;
}

/** Returns the output. Throws if the command fails. */
export async function run([program = "", ...args]: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  return (await promisify(execFile)(program, args, { env: { ...process.env, ...env } })).stdout;
}
