/** Runs a hook: a command that the agent's configuration names for one moment in the life of its host. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import type { OfflineReport } from "../../core/api/remap.ts";

export interface Hook {
  /** Program and arguments, run without a shell. */
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

/** Time between SIGTERM and SIGKILL. */
const killMs = 2_000;
/** Only the end of the command's output is reported. */
const outputCharactersMax = 1_000;

/**
 * Returns when the program has ended, although a process that it has started may go on.
 * @param signal kills the command
 * @throws Error if the program can't be started
 */
export async function runHook(
  { command: [program = "", ...args], timeoutMs }: Hook,
  variables: Readonly<Record<string, string>>,
  signal?: AbortSignal,
): Promise<OfflineReport> {
  const env = { ...process.env, ...variables };
  // In its own process group, so that a timeout also ends the processes that the command started.
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"], detached: true, env });
  const output = tailOf([child.stdout, child.stderr]);
  let late = false;
  const end = (name: NodeJS.Signals): void => {
    late = true;
    if (child.pid !== undefined) process.kill(-child.pid, name);
  };
  const kill = (): void => end("SIGKILL");
  const timers = [setTimeout(() => end("SIGTERM"), timeoutMs), setTimeout(kill, timeoutMs + killMs)];
  signal?.addEventListener("abort", kill);
  try {
    const [code, name] = (await once(child, "exit")) as [number | null, NodeJS.Signals | null];
    const how = code === null ? `ended by ${name}` : `exit code ${code}`;
    const message = [late ? `did not finish within ${timeoutMs} ms, ${how}` : how, output()].filter(Boolean).join(": ");
    return { outcome: late ? "timed-out" : code === 0 ? "done" : "failed", message };
  } finally {
    for (const timer of timers) clearTimeout(timer);
    signal?.removeEventListener("abort", kill);
  }
}

/** The report of a hook that has thrown. */
export function failedHook(error: unknown): OfflineReport {
  return { outcome: "failed", message: error instanceof Error ? error.message : String(error) };
}

function tailOf(streams: readonly Readable[]): () => string {
  let text = "";
  for (const stream of streams)
    stream.setEncoding("utf8").on("data", (piece: string) => {
      text = `${text}${piece}`.slice(-outputCharactersMax);
    });
  return () => text.trim();
}
