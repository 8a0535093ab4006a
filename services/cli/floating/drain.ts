/** `baton floating drain` and `baton floating resume` */

import { spawn } from "node:child_process";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { Census, countOf } from "../../../src/floating/census.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { findScreeningWarnings } from "../../../src/floating/screening.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { checkDrainOptions, type DrainOptions } from "./drain-options.ts";
import { followDrain } from "./follow-drain.ts";
import { addHint, type FloatingOptions, type HostConfig, readFloating } from "./host-config.ts";

type Options = DrainOptions & FloatingOptions & { readonly atShutdown?: true; readonly leftOut?: readonly IpAddress[] };

export async function drain(shell: Shell, options: Options): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const beganMs = clock.monotonicMs();
  checkDrainOptions(options);
  const config = await requireConfig(options);
  const served = config.served.filter(({ address }) => !options.leftOut?.includes(address));
  using handover = new Handover({ ...config, served }, shell);
  const held = handover.held();
  const obstacle = handover.mover.obstacle();
  if (held.length > 0) expectNo(obstacle, exitCodes.refused);
  using census = new Census();
  const unkept = findUnkept(handover, census, config);
  if (unkept?.hasConnections && !options.atShutdown) expectNo(unkept, exitCodes.refused);
  for (const { found, next } of [
    ...[obstacle ?? [], unkept ?? []].flat(),
    ...findDatabaseWarnings(census, config.served),
    ...findScreeningWarnings(census, served),
  ])
    terminal.note(`warning: ${found}\nnext: ${next}`);
  const warn = (text: string): void => terminal.note(`warning: ${text}`);
  const say = (text: string): void => (options.json ? terminal.note(text) : terminal.lines([[text]]));
  // Somebody may be working on a host that is drained already. Only a failed peer is a reason to end that.
  let staysDrained = handover.file.read()?.mover !== undefined;
  const expectPeers = (trouble: Trouble | undefined): void => {
    staysDrained = trouble === undefined;
    expectNo(trouble, exitCodes.failed);
  };
  using _guard = staysDrained ? undefined : resumeIfKilled(options);
  try {
    handover.announce(options.atShutdown === true);
    say("Asking the peers whether they are ready.");
    expectNo(await handover.untilReady(warn), exitCodes.refused);
    say("The peers are ready. This host gives up its addresses.");
    expectPeers(await handover.giveUp(warn));
    for (const entry of held) say(`${handover.holdersOf(entry).join(", ")} has taken ${entry.address} over.`);
    const { deadline } = options;
    const rest = deadline === undefined ? {} : { deadline: Math.max(0, beganMs + deadline - clock.monotonicMs()) };
    await followDrain(shell, config, served, { ...options, ...rest }, async () => expectPeers(await handover.check()));
    return exitCodes.done;
  } catch (error) {
    terminal.note(staysDrained ? drainedText(handover) : await takeBack(handover));
    throw error;
  }
}

export async function resume(shell: Shell, options: FloatingOptions): Promise<ExitCode> {
  using handover = new Handover(await requireConfig(options), shell);
  const resumed = handover.file.read() !== undefined;
  await handover.undo();
  if (options.json) shell.terminal.json({ resumed });
  else shell.terminal.lines([[resumed ? "This host may hold its addresses again." : "This host is not drained."]]);
  return exitCodes.done;
}

async function requireConfig(options: FloatingOptions): Promise<HostConfig> {
  const config = await readFloating(options);
  if (config !== undefined && config.served.length > 0) return config;
  throw new CommandFailed(exitCodes.refused, "this host has no floating addresses", addHint);
}

/** The addresses that the mover holds here, and that baton lacks. An inner gateway's has no connections, and may move. */
function findUnkept(
  { mover }: Handover,
  census: Census,
  { served }: HostConfig,
): (Trouble & { readonly hasConnections: boolean }) | undefined {
  const unkept = mover.addresses().filter((address) => entryOf(address, served) === undefined && census.holds(address));
  if (unkept.length === 0) return undefined;
  const connections = census.connections(unkept.map((address) => ({ address, peers: [] })));
  return {
    found: `a drain also moves ${unkept.join(", ")}, whose connections baton does not keep`,
    next: "if clients use such an address, run  baton floating add --from keepalived  on each host",
    hasConnections: [...connections.values()].some((each) => countOf(each) > 0),
  };
}

function expectNo(trouble: Trouble | undefined, exitCode: ExitCode): void {
  if (trouble !== undefined) throw new CommandFailed(exitCode, trouble.found, trouble.next);
}

function drainedText({ mover }: Handover): string {
  const takes = mover.fallsBack
    ? "takes an address only if no peer has it"
    : "takes no address, even if the peers fail";
  return `This host stays drained: it serves its open connections, and ${takes}.
To wait again: baton floating drain. To undo it: baton floating resume`;
}

/** Returns a sentence about the host's state afterwards. */
export async function takeBack(handover: Handover, retry = "baton floating resume"): Promise<string> {
  const hasGivenUp = handover.file.read()?.mover !== undefined;
  try {
    await handover.undo();
    return hasGivenUp
      ? "baton has undone the drain: this host may hold its addresses again."
      : "This host is not drained.";
  } catch (error) {
    return `baton could not undo the drain, so an address may have no holder: ${error instanceof Error ? error.message : error}
Remove the cause, and run: ${retry}`;
  }
}

/** Starts a process that runs `baton floating resume` if this one ends before it has disposed the result. */
function resumeIfKilled({ directory }: FloatingOptions): Disposable {
  const baton = [process.execPath, ...process.argv.slice(1, 2)];
  const command = [...baton, "floating", "resume", ...(directory === undefined ? [] : ["--directory", directory])];
  const guard = spawn("/bin/sh", ["-c", 'read -r _; exec "$@"', "baton-guard", ...command], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  return { [Symbol.dispose]: () => void guard.kill("SIGKILL") };
}
