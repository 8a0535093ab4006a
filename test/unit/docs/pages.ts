/** Reads the repository's documents and finds their parts. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";

export interface Page {
  /** From the repository's root: docs/reference/metrics.md. */
  readonly path: string;
  readonly text: string;
}

export interface Block {
  /** Location for messages, such as docs/reference/lab.md:12. */
  readonly at: string;
  /** First word after the fence. */
  readonly language: string;
  /** The other words. */
  readonly info: readonly string[];
  readonly text: string;
}

const pagesIn = (folder: string): Page[] =>
  readdirSync(join(repositoryRoot, folder))
    .filter((name) => name.endsWith(".md"))
    .map((name) => ({ path: join(folder, name), text: readFileSync(join(repositoryRoot, folder, name), "utf8") }));

const foldersIn = (folder: string): string[] =>
  readdirSync(join(repositoryRoot, folder), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => join(folder, name));

export const exampleFolders: readonly string[] = foldersIn("examples");

const files = [".", "docs", ...foldersIn("docs"), "examples", ...exampleFolders, "test"].flatMap(pagesIn);
const isPointer = ({ text }: Page): boolean => text.startsWith("This page has moved to ");

/** One-line files at the paths that released programs name. */
export const pointers: readonly Page[] = files.filter(isPointer);
export const pages: readonly Page[] = files.filter((file) => !isPointer(file));

export function pageAt(path: string): Page {
  const page = pages.find((candidate) => candidate.path === path);
  if (page === undefined) throw new Error(`there is no page ${path}`);
  return page;
}

const fence = /^( *)```([^\n]*)\n([\s\S]*?)^\1```$/gm;

/** Fenced blocks, without the indentation of their fence. */
export function blocksOf({ path, text }: Page): Block[] {
  return [...text.matchAll(fence)].map((match) => {
    const [, indent = "", words = "", body = ""] = match;
    const [language = "", ...info] = words.trim().split(/\s+/);
    const line = text.slice(0, match.index).split("\n").length;
    return { at: `${path}:${line}`, language, info, text: body.replaceAll(new RegExp(`^${indent}`, "gm"), "") };
  });
}

/** The text without its fenced blocks; lines keep their numbers. */
export function proseOf({ text }: Page): string {
  return text.replaceAll(fence, (block) => block.replaceAll(/[^\n]/g, ""));
}

/** Returns the cells of the table between a heading and the next heading, without the table header. */
export function rowsBelow({ path, text }: Page, heading: string): string[][] {
  const lines = text.split("\n");
  const start = lines.findIndex((line) => line.replace(/^#+ /, "") === heading && line.startsWith("#"));
  if (start < 0) throw new Error(`${path} has no heading "${heading}"`);
  const length = lines.slice(start + 1).findIndex((line) => line.startsWith("#"));
  const section = lines.slice(start + 1, length < 0 ? undefined : start + 1 + length);
  return section
    .filter((line) => line.startsWith("| "))
    .slice(2)
    .map(cellsOf);
}

/** A pipe within code does not end a cell. */
export function cellsOf(row: string): string[] {
  const cells = row.match(/(?:`[^`]*`|[^|`])+/g) ?? [];
  return cells.map((cell) => cell.trim());
}

export const codeIn = (cell: string | undefined): string => /^`([^`]+)`/.exec(cell ?? "")?.[1] ?? "";
