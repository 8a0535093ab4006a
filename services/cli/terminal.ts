/** Output of a command, and questions to its user. */
import type { Json } from "../../src/core/api/json.ts";
import { type Line, renderLine, type TextStyle } from "./render/text.ts";

export interface Terminal {
  /** Standard output is a terminal. */
  readonly live: boolean;
  /** Standard input and output are terminals, so the command can ask questions. */
  readonly interactive: boolean;
  style(): TextStyle;
  /** A line of one plain string is a sentence, which the terminal wraps. Other lines, such as rows of tables, are cut at its width. */
  lines(lines: readonly Line[]): void;
  json(value: Json): void;
  write(text: string): void;
  /** Resolves when standard output has taken all that was written. Undefined if it has already. */
  writing(): Promise<void> | undefined;
  /** Writes a line to standard error. */
  note(text: string): void;
  /** Rejects with the signal's abort reason. */
  confirm(question: string, signal: AbortSignal): Promise<boolean>;
}

export function processTerminal(env: NodeJS.ProcessEnv): Terminal {
  const live = process.stdout.isTTY === true;
  const style = (): TextStyle => ({
    colours: live && (env["NO_COLOR"] ?? "") === "" && env["TERM"] !== "dumb",
    width: live ? process.stdout.columns : 0,
  });
  const write = (text: string): void => void process.stdout.write(text);
  return {
    live,
    interactive: live && process.stdin.isTTY === true,
    style,
    write,
    // An error ends the process.
    writing: () =>
      process.stdout.writableLength === 0 && !process.stdout.errored
        ? undefined
        : new Promise((resolve) => process.stdout.write("", (error) => error || resolve())),
    lines(lines) {
      const cutting = style();
      const styleOf = (line: Line): TextStyle => (isSentence(line) ? { ...cutting, width: 0 } : cutting);
      write(lines.map((line) => `${renderLine(line, styleOf(line))}\n`).join(""));
    },
    json: (value) => write(`${JSON.stringify(value)}\n`),
    note: (text) => void process.stderr.write(`${text}\n`),
    confirm: async (question, signal) => /^y(es)?$/i.test((await ask(`${question} [y/N]`, signal)) ?? ""),
  };
}

const isSentence = (line: Line): boolean => line.length === 1 && typeof line[0] === "string";

async function ask(question: string, signal: AbortSignal): Promise<string | undefined> {
  if (process.stdin.readableEnded) return undefined;
  const { createInterface } = await import("node:readline/promises");
  // Reads lines without raw mode, so that Ctrl-C still sends SIGINT.
  const questions = createInterface({ input: process.stdin, output: process.stderr, terminal: false });
  const closed = new Promise<undefined>((resolve) => questions.once("close", () => resolve(undefined)));
  try {
    return (await Promise.race([questions.question(`${question} `, { signal }), closed]))?.trim();
  } finally {
    questions.close();
  }
}
