/** The lines of keepalived's configuration after its includes, conditions and parameters, as keepalived.conf(5) describes them. Pure. */
import { dirname, resolve } from "node:path";
import { parseRepetition } from "./repetition.ts";

/** A line of the configuration, or a message about such a line. */
export interface Placed {
  /** `FILE:LINE` */
  readonly place: string;
  readonly text: string;
}

export interface Files {
  /** Throws if the file can't be read. */
  read(file: string): string;
  /** The files that match a pattern, in keepalived's order. */
  match(pattern: string): readonly string[];
}

export interface KeepalivedSource {
  readonly file: string;
  /** What `@name` is compared with. */
  readonly configId: string;
  /** Where this process finds the root directory of a keepalived in a container. */
  readonly root?: string;
}

export interface Remarks {
  /** Errors after which the result may lack addresses or peers. */
  readonly faults: Placed[];
  readonly warnings: Placed[];
}

const depthMax = 64;
/** The limit for the total size of all files and of every step of their expansion. */
const charactersMax = 4_000_000;
/** What a line counts besides its text, so that many short lines reach the limit too. */
const lineCharacters = 16;
const definition = /^\$([A-Za-z_]\w*)\s*=[ \t]*(.*)$/s;
const parameter = /\$\{(\w+)\}|\$(\w+)(?=\s|$)/g;

type Origin = Pick<Placed, "place"> & { readonly file: string; readonly depth: number };

export function expandLines(source: KeepalivedSource, files: Files, remarks: Remarks): readonly Placed[] {
  const expansion = new Expansion(source.configId, files, remarks);
  expansion.read({ file: source.file, place: source.file, depth: 0 });
  return expansion.lines;
}

class Expansion {
  readonly lines: Placed[] = [];
  readonly #configId: string;
  readonly #files: Files;
  readonly #remarks: Remarks;
  readonly #parameters = new Map<string, string>();
  #characters = 0;
  #hasStopped = false;

  constructor(configId: string, files: Files, remarks: Remarks) {
    this.#configId = configId;
    this.#files = files;
    this.#remarks = remarks;
    this.#parameters.set("_INSTANCE", configId);
  }

  read({ file, place, depth }: Origin): void {
    if (this.#hasStopped) return;
    let content: string;
    try {
      content = this.#files.read(file);
    } catch (error) {
      this.#remarks.faults.push({ place, text: error instanceof Error ? error.message : String(error) });
      return;
    }
    if (!this.#isWithinLimits(content, { file, place, depth })) return;
    for (const [number, text] of logicalLines(content)) {
      if (this.#hasStopped) return;
      this.#take(text, { file, place: `${file}:${number}`, depth });
    }
  }

  #take(text: string, from: Origin): void {
    const origin = { ...from, depth: from.depth + 1 };
    if (!this.#isWithinLimits(text, origin) || text === "") return;
    const [, not, id, conditional = ""] = /^@(\^?)(\S*)\s*(.*)$/s.exec(text) ?? [];
    const [, name, value = ""] = definition.exec(text) ?? [];
    if (id !== undefined) {
      if ((id === this.#configId) === (not === "")) this.#take(conditional, origin);
    } else if (name !== undefined) this.#parameters.set(name, value);
    else if (/^~(SEQ|LST)/.test(text)) this.#repeat(text, origin);
    else this.#takePlain(text, origin);
  }

  #takePlain(text: string, origin: Origin): void {
    const replaced = this.#replace(text, origin);
    const pattern = /^include[rmwba]?\s+(.*)$/.exec(text)?.[1];
    if (replaced !== text) for (const line of replaced.split("\n")) this.#take(line.trim(), origin);
    else if (pattern !== undefined) this.#include(pattern, origin);
    else this.lines.push({ place: origin.place, text });
  }

  #replace(text: string, origin: Origin): string {
    this.#parameters.set("_PWD", dirname(origin.file));
    return text.replace(parameter, (whole, braced, bare) => {
      const value = this.#parameters.get(braced ?? bare) ?? whole;
      return this.#isWithinLimits(value, origin) ? value : "";
    });
  }

  #repeat(text: string, origin: Origin): void {
    const repetition = parseRepetition(text.replace(/^[^)]*/, (head) => this.#replace(head, origin)));
    if (repetition === undefined) {
      this.#remarks.faults.push({ place: origin.place, text: `this ${text.slice(0, 4)} is not valid` });
      return;
    }
    for (const values of repetition.rounds) {
      if (this.#hasStopped) return;
      for (const [index, name] of repetition.names.entries()) this.#parameters.set(name, values[index] ?? "");
      this.#take(repetition.rest, origin);
    }
  }

  #include(pattern: string, origin: Origin): void {
    const { place } = origin;
    const files = this.#files.match(resolve(dirname(origin.file), pattern));
    if (files.length === 0 && pattern.includes("$"))
      this.#remarks.faults.push({ place, text: `baton does not know a parameter in ${pattern}` });
    else if (files.length === 0) this.#remarks.warnings.push({ place, text: `no file matches ${pattern}` });
    for (const file of files) this.read({ ...origin, file });
  }

  #isWithinLimits(line: string, { place, depth }: Origin): boolean {
    this.#characters += line.length + lineCharacters;
    const text =
      (depth > depthMax && `includes or parameters are nested more than ${depthMax} times`) ||
      (this.#characters > charactersMax &&
        `the configuration and its expansion have more than ${charactersMax} characters`);
    if (text && !this.#hasStopped) this.#remarks.faults.push({ place, text });
    this.#hasStopped ||= text !== false;
    return !this.#hasStopped;
  }
}

/** Yields the lines with their numbers, and without comments. A definition continues after a backslash, also after one in a comment. */
function* logicalLines(content: string): Generator<[number, string]> {
  let open: [number, string] | undefined;
  for (const [index, raw] of content.split(/\r?\n/).entries()) {
    const text = (/^(?:\\.|"[^"]*"?|[^#!\\])*/.exec(raw)?.[0] ?? "").trim();
    if (text === "" && raw !== "") continue;
    open = open === undefined ? [index + 1, text] : [open[0], `${open[1]}\n${text}`];
    if (raw.trimEnd().endsWith("\\") && definition.test(open[1].replace(/^@\S+\s+/, ""))) continue;
    yield open;
    open = undefined;
  }
  if (open !== undefined) yield open;
}
