/** Compares look-ups of owners with the names that the test servers send on new TCP connections and UDP flows. */
import { join } from "node:path";
import { tryCommand } from "../../services/lab/command.ts";
import type { ConnectionEnds, Ownership } from "../../src/sdk/client/client.ts";

export interface ProbeOptions {
  readonly endpoint: string;
  readonly identity?: string;
  readonly addresses: readonly string[];
  readonly rounds: number;
  readonly fresh?: boolean;
  /** Replaces the port of the test server. */
  readonly udpPort?: number;
  readonly pauseMs?: number;
}

export interface Probe {
  readonly ends: ConnectionEnds;
  /** The name in the server's first data. */
  readonly server: string;
  readonly answer: Ownership;
  readonly ms: number;
}

const probeMsMax = 120_000;

/** `inside`: the words that run a program on the client's host. */
export async function probeOwners(inside: readonly string[], options: ProbeOptions): Promise<Probe[]> {
  const script = join(import.meta.dirname, "owner-probe.script.ts");
  const words = [...inside, process.execPath, script, JSON.stringify(options)];
  const { code, stdout, stderr } = await tryCommand("env", words, { timeoutMs: probeMsMax });
  if (code !== 0) throw new Error(`the look-ups have failed: ${stderr}`);
  return JSON.parse(stdout);
}

export function wrongProbes(probes: readonly Probe[]): Probe[] {
  return probes.filter(({ server, answer }) => answer.owner !== server);
}
