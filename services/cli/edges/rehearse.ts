/** `baton rehearse` */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { FirstPackets } from "../../../src/host/rehearsal/first-packets.ts";
import { Rehearsal, whoAnswers } from "../../../src/host/rehearsal/rehearsal.ts";
import type { KindResult } from "../../../src/host/rehearsal/waiting.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { table } from "../render/table.ts";
import type { Shell } from "../shell.ts";

export interface RehearseOptions {
  readonly json?: true;
  readonly port: number;
  readonly timeout?: number;
  readonly hold?: number;
  readonly return?: true;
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
  using idle = new FirstPackets(place);
  const readiness = await idle.begin(signal);
  if (readiness === "silent")
    throw new CommandFailed(
      exitCodes.unreachable,
      `the agent of ${source} accepts no further connections`,
      "end other rehearsals",
    );
  terminal.note(`Holding connections to ${source}. Now run:  baton remap ${address} --to INSTANCE`);
  if (readiness === "unsupported") terminal.note(`The agent of ${source} is too old to try how idle connections end.`);
  const ask = (): Promise<string | undefined> => whoAnswers(place, signal);
  const target = await untilMoved(shell, ask, (name) => name !== source, timeout);
  terminal.note(`New connections reach ${target}. Checking the old ones for ${hold / 1_000} s.`);
  await clock.sleep(hold, signal);
  const kinds = (await Promise.all([rehearsal.check(signal), readiness === "ready" ? idle.check(signal) : []])).flat();
  const returns = options.return === true && areKept(kinds);
  if (returns) {
    await rehearsal.leaveWindow(signal);
    terminal.note(`The move has kept them. Now run:  baton remap ${address} --to ${source}`);
    await untilMoved(shell, ask, (name) => name === source, timeout);
    await clock.sleep(hold, signal);
    for (const result of await rehearsal.check(signal))
      kinds.push({ ...result, kind: `${result.kind}, after the return` });
  }
  const kept = areKept(kinds);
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
      [(returns ? returnVerdicts : verdicts)[`${kept}`]],
    ]);
  return kept ? exitCodes.done : exitCodes.failed;
}

const verdicts = {
  true: "This network keeps connections through a remap.",
  false: "This network breaks connections in a remap. docs/setup/edges.md lists the usual causes.",
};

const returnVerdicts = {
  true: "This network keeps connections through a remap and a return.",
  false: "This network keeps connections through a remap, but not if the address returns. Let each drain end first.",
};

const areKept = (kinds: readonly KindResult[]): boolean => kinds.every(({ faults }) => faults.length === 0);

async function untilMoved(
  { clock, signal }: Shell,
  ask: () => Promise<string | undefined>,
  isAwaited: (name: string) => boolean,
  timeoutMs: number,
): Promise<string> {
  const endMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    const name = await ask();
    if (name !== undefined && isAwaited(name)) return name;
    if (clock.monotonicMs() >= endMs) {
      const found = name === undefined ? "no agent answers new connections" : `new connections still reach ${name}`;
      throw new CommandFailed(exitCodes.failed, `after ${timeoutMs / 1_000} s, ${found}`, "look at  baton remaps");
    }
    await clock.sleep(lookMs, signal);
  }
}

function rowOf({ kind, count, faults, longestPauseMs }: KindResult): string[] {
  const pause = longestPauseMs === undefined ? "" : `${(longestPauseMs / 1_000).toFixed(1)} s`;
  return [kind, `${count - faults.length} of ${count}`, pause, [...new Set(faults)].join("; ")];
}
