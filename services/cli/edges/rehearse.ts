/** `baton rehearse` */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { type KindResult, Rehearsal, whoAnswers } from "../../../src/host/rehearsal/rehearsal.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { table } from "../render/table.ts";
import type { Shell } from "../shell.ts";

export interface RehearseOptions {
  readonly json?: true;
  readonly port: number;
  readonly timeout?: number;
  readonly hold?: number;
}

const lookMs = 250;

export async function rehearse(shell: Shell, address: IpAddress, options: RehearseOptions): Promise<ExitCode> {
  const { terminal, clock, signal } = shell;
  const { port, timeout = 600_000, hold = 15_000 } = options;
  const place = { host: address, port };
  const source = await whoAnswers(place, signal);
  using rehearsal = new Rehearsal(place, source ?? "");
  const silent = source === undefined ? [] : (await rehearsal.begin(signal)).filter(({ faults }) => faults.length > 0);
  if (source === undefined || silent.length > 0)
    throw new CommandFailed(
      exitCodes.unreachable,
      `no agent answers at ${address}${silent.map(({ kind }) => `, to ${kind}`).join("")}`,
      `set rehearsalPort: ${port} at the agents, restart them, and open that port for TCP and UDP`,
    );
  terminal.note(`Holding connections to ${source}. Now run:  baton remap ${address} --to INSTANCE`);
  const target = await untilMoved(shell, () => whoAnswers(place, signal), source, timeout);
  terminal.note(`New connections reach ${target}. Checking the old ones for ${hold / 1_000} s.`);
  await clock.sleep(hold, signal);
  const kinds = await rehearsal.check(signal);
  const kept = kinds.every(({ faults }) => faults.length === 0);
  if (options.json)
    terminal.json({
      address,
      source,
      target,
      kept,
      kinds: kinds.map((kind) => ({ ...kind, faults: [...kind.faults] })),
    });
  else
    terminal.lines([
      ...table(["KIND", "KEPT", "LONGEST PAUSE", "FAULT"], kinds.map(rowOf)),
      [""],
      [verdicts[`${kept}`]],
    ]);
  return kept ? exitCodes.done : exitCodes.failed;
}

const verdicts = {
  true: "This network keeps connections through a remap.",
  false: "This network breaks connections in a remap. docs/edges.md lists the usual causes.",
};

async function untilMoved(
  { clock, signal }: Shell,
  ask: () => Promise<string | undefined>,
  source: string,
  timeoutMs: number,
): Promise<string> {
  const endMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    const name = await ask();
    if (name !== undefined && name !== source) return name;
    if (clock.monotonicMs() >= endMs) {
      const found = name === undefined ? "no agent answers new connections" : `new connections still reach ${source}`;
      throw new CommandFailed(exitCodes.failed, `after ${timeoutMs / 1_000} s, ${found}`, "look at  baton remaps");
    }
    await clock.sleep(lookMs, signal);
  }
}

function rowOf({ kind, count, faults, longestPauseMs }: KindResult): string[] {
  const pause = longestPauseMs === undefined ? "" : `${(longestPauseMs / 1_000).toFixed(1)} s`;
  return [kind, `${count - faults.length} of ${count}`, pause, [...new Set(faults)].join("; ")];
}
