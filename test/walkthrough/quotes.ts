/** Takes files and commands out of the documents. */
import { join } from "node:path";
import { commandsOf, type DocumentedOutput, outputsOf } from "../unit/docs/documented-commands.ts";
import { type Block, blocksOf, pageAt, proseOf } from "../unit/docs/pages.ts";

export interface Section {
  readonly blocks: readonly Block[];
  /** Those of its blocks, in their order. */
  readonly commands: readonly string[];
  /** Their `nth` counts over the whole page. */
  readonly outputs: readonly DocumentedOutput[];
}

/** The part of a page from a heading to the next heading of the same or a higher level. The title gives the whole page. */
export function sectionOf(path: string, heading: string): Section {
  const page = pageAt(path);
  const prose = proseOf(page).split("\n");
  const start = prose.findIndex((line) => /^#+ (.*)/.exec(line)?.[1] === heading);
  if (start < 0) throw new Error(`${path} has no heading "${heading}"`);
  const boundary = new RegExp(`^#{1,${prose[start]?.indexOf(" ")}} `);
  const end = prose.findIndex((line, index) => index > start && boundary.test(line));
  const isInside = (index: number): boolean => index >= start && (end < 0 || index < end);
  const lines = page.text.split("\n").map((line, index) => (isInside(index) ? line : ""));
  const section = { path, text: lines.join("\n") };
  return {
    blocks: blocksOf(section),
    commands: commandsOf(section).flatMap(({ place, text }) => (place === "block" ? [text] : [])),
    outputs: outputsOf(page).filter(({ fenceLine }) => isInside(fenceLine - 1)),
  };
}

/** The first fenced block of the page that contains `part`, and is not output. */
export function blockWith(path: string, part: string): string {
  const block = blocksOf(pageAt(path)).find(({ info, text }) => !info.includes("output") && text.includes(part));
  if (block === undefined) throw new Error(`${path} has no block with "${part}"`);
  return block.text;
}

/** The block of an example's README that contains `part`, without the installation of packages. */
export function exampleCommands(folder: string, part: string): string {
  return blockWith(join("examples", folder, "README.md"), part)
    .replaceAll(/^(?:apt-get|npm) install .*\n/gm, "")
    .trimEnd();
}
