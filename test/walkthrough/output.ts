/** Compares the pages' output with the real one, and records it: see "Tests of the manual" in test/README.md. */
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { repositoryRoot } from "../check/files.ts";
import { type DocumentedOutput, isSamePlace, type OutputPlace, outputsOf } from "../unit/docs/documented-commands.ts";
import { isSameOutput } from "./same-output.ts";

export const isRecording: boolean = process.env["RECORD_OUTPUT"] === "true";
const transcripts = join(repositoryRoot, "node_modules/.cache/transcripts");
const begun = new Set<string>();

/** Adds a command and its output to the transcript of the running test. */
export function transcribe(command: string, printed: string): void {
  const name = (expect.getState().currentTestName ?? "set-up").replaceAll(/\W+/g, "-").slice(-100);
  mkdirSync(transcripts, { recursive: true });
  (begun.has(name) ? appendFileSync : writeFileSync)(join(transcripts, `${name}.txt`), `${command}\n${printed}\n\n`);
  begun.add(name);
}

/** Reads the file each time, because a recording changes it. */
function outputAt(place: OutputPlace): DocumentedOutput | undefined {
  const text = readFileSync(join(repositoryRoot, place.page), "utf8");
  return outputsOf({ path: place.page, text }).find((output) => isSamePlace(output, place));
}

export function isShown(place: OutputPlace, printed: string): boolean {
  const output = outputAt(place);
  return output !== undefined && isSameOutput(output.text, printed);
}

/** A difference fails the test only at its end, so that one run reports all of them. */
export function expectShown(place: OutputPlace, printed: string): void {
  if (isShown(place, printed)) return;
  const output = outputAt(place);
  if (isRecording && output !== undefined) record(output, printed);
  else expect.soft(printed.trim(), `the output of \`${place.command}\` in ${place.page}`).toBe(output?.text.trim());
}

function record({ page, fenceLine, text }: DocumentedOutput, printed: string): void {
  const file = join(repositoryRoot, page);
  const lines = readFileSync(file, "utf8").split("\n");
  const indent = /^ */.exec(lines[fenceLine - 1] ?? "")?.[0] ?? "";
  const recorded = printed.trimEnd().split("\n");
  lines.splice(fenceLine, text.split("\n").length - 1, ...recorded.map((line) => (indent + line).trimEnd()));
  writeFileSync(file, lines.join("\n"));
}
