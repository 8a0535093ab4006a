/** Runs `bin/baton` against a lab and parses its JSON output. */

import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { EndCounts } from "../../../src/core/api/remap.ts";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { outsideEndpoints } from "../config-files.ts";
import type { OpenLab } from "../directory.ts";

/** A remap as `baton --json` prints it. */
export interface RemapJson {
  readonly id: string;
  readonly address: string;
  readonly source: string;
  readonly sourcePrivate: string;
  readonly target: string;
  readonly targetPrivate: string;
  readonly generation: number;
  readonly phase: string;
  readonly outcome?: string;
  readonly phaseAt: Readonly<Record<string, string>>;
  readonly channel?: {
    readonly kind: string;
    readonly mtu: number;
    readonly provenMtu: number;
    readonly fastPath?: boolean;
  };
  readonly flows: {
    readonly atSwitch: number;
    readonly remaining: number;
    readonly closed: number;
    readonly ended?: EndCounts;
    readonly interrupted?: number;
    readonly superseded: number;
    readonly cut: number;
    readonly lost: number;
    readonly newAtTarget: number;
  };
  readonly followed: { readonly packets: number; readonly bytes: number };
  readonly switchMs?: number;
  readonly longestSilenceMs?: number;
  readonly waitingFor: readonly {
    readonly node: string;
    readonly since: string;
    readonly what: string;
    readonly cause?: string;
  }[];
  readonly remarks?: readonly string[];
  readonly stall?: { readonly place: string; readonly message: string };
  readonly error?: { readonly code: string; readonly message: string };
  readonly offline?: { readonly outcome: string; readonly message: string };
  readonly flowsUnknown?: true;
}

export interface BatonResult {
  readonly code: number;
  /** One value for each line of output. */
  readonly json: readonly unknown[];
  readonly stderr: string;
}

export interface BatonOptions {
  readonly signal: AbortSignal;
  /** Called for each line of output when it arrives. */
  readonly onJson?: (value: unknown) => void;
}

const mostErrorBytes = 65_536;

/**
 * Runs baton with `--json` and resolves with any exit code. Rejects if the signal aborts, or if the output is not JSON.
 */
export async function runBaton(lab: OpenLab, args: readonly string[], options: BatonOptions): Promise<BatonResult> {
  options.signal.throwIfAborted();
  const child = spawn(join(installationDirectory, "bin/baton"), [...args, "--json"], {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, BATON_ENDPOINT: outsideEndpoints(lab.plan, lab.directory).join(",") },
    signal: options.signal,
    detached: true,
  });
  const json: unknown[] = [];
  let stderr = "";
  child.stderr.on("data", (piece: Buffer) => {
    stderr = `${stderr}${piece.toString()}`.slice(-mostErrorBytes);
  });
  let wrongLine: string | undefined;
  createInterface({ input: child.stdout }).on("line", (line) => {
    const value = parseLine(line);
    if (value === undefined) {
      wrongLine ??= line;
      return;
    }
    json.push(value);
    options.onJson?.(value);
  });
  const code = await exitCode(child);
  if (wrongLine !== undefined)
    throw new Error(
      `baton ${args.join(" ")}: a line of ${wrongLine.length} characters is not JSON; it ends with ${wrongLine.slice(-60)}`,
    );
  return { code, json, stderr: stderr.trim() };
}

/** Returns undefined if the line is not JSON, for example because it is truncated. */
function parseLine(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}

function exitCode(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("close", (code) => resolve(code ?? 1));
  });
}
