/**
 * Reads the answer to a question that a script may not expect. Such a script types its next command instead, and that command
 * must reach the shell (SPEC Z30).
 */
import { awaitInput, readInput, unreadInput, waitingBytes } from "../../../../src/host/kernel/terminal-input.ts";
import type { Shell } from "../../shell.ts";

export type Reply = "yes" | "no" | "later";

const answers: ReadonlyMap<string, Reply> = new Map([
  ["y", "yes"],
  ["yes", "yes"],
  ["n", "no"],
  ["no", "no"],
  ["", "later"],
]);

/** Longer input is no answer, so it stays unread. */
const answerBytesMax = "yes\r\n".length;
/** A script that does not expect the question may wait for the command's end. */
const answerMs = 25_000;
/** Input that a script has piped into the terminal arrives within this time. */
const pipedMs = 100;

/** Whether input waits although nothing was asked. It stays there. */
export function hasInput(shell: Shell): Promise<boolean> {
  return inputWithin(shell, pipedMs);
}

/** Undefined if the input has ended, if no line has come in time, or if the line is no answer. */
export async function askYesOrNo(shell: Shell, question: string): Promise<Reply | undefined> {
  process.stderr.write(`${question} (yes, no, or Enter to decide later) `);
  const bytes = (await inputWithin(shell, answerMs)) ? waitingBytes() : 0;
  if (bytes === 0 || bytes > answerBytesMax) return undefined;
  const input = readInput(bytes);
  const line = input.toString().trim();
  const answer = answers.get(line.toLowerCase());
  if (answer === undefined && !unreadInput(input))
    shell.terminal.note(`warning: baton has read ${JSON.stringify(line)}, so your shell will not run it`);
  return answer;
}

async function inputWithin({ clock, signal }: Shell, ms: number): Promise<boolean> {
  const hasCome = await awaitInput(clock.timeout(ms, signal));
  signal.throwIfAborted();
  return hasCome;
}
