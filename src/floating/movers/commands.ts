/** A mover that two shell commands control. */
import { failureText, runProgram } from "../../runtime/program.ts";
import type { Mover } from "./mover.ts";

export type MoverCommands = Readonly<Record<"drain" | "resume", string>>;

const commandMaxMs = 60_000;
const takeoverMaxMs = 30_000;

/** @param lock a file or directory. A command outlives a killed baton, and the next one must wait for it. */
export function commandMover(commands: MoverCommands, lock: string): Mover {
  const run = async (name: keyof MoverCommands, signal: AbortSignal): Promise<void> => {
    const command = ["flock", "--close", lock, "sh", "-c", commands[name]];
    const outcome = await runProgram(command, { timeoutMs: commandMaxMs, signal });
    if (outcome.end !== 0) throw new Error(`the command mover.${name} ${failureText(outcome)}`);
  };
  return {
    kind: "commands",
    fallsBack: false,
    remedy: "check that the command mover.drain moves every floating address, and that a peer may take them",
    obstacles: () => [],
    inspect: () => undefined,
    instances: () => [],
    failure: () => undefined,
    addresses: () => [],
    drain: (signal) => run("drain", signal),
    takeoverMs: () => takeoverMaxMs,
    prefer: () => undefined,
    hold: () => undefined,
    overlapMs: () => 0,
    // Ctrl-C must not stop this command, because the addresses may have no holder.
    resume: () => run("resume", new AbortController().signal),
  };
}
