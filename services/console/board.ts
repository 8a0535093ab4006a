/** Holds what the console knows, and sends each change to the open pages as a patch. */
import type { Clock } from "../../src/runtime/clock.ts";
import { type Notes, type Patch, plainText, type Rows, type TableName } from "./model/tables.ts";

/** Changes within this time go into one patch. */
const gatherMs = 40;

/** Rows are kept as JSON, which is both what is compared and what is sent. */
type Texts = Map<TableName, Map<string, string>>;

export class Board implements Disposable {
  readonly #clock: Clock;
  readonly #pages = new Set<(patch: string) => void>();
  readonly #rows: Texts = new Map();
  #notes: Partial<Notes> = {};
  #changedRows: Texts = new Map();
  #changedNotes: Partial<Notes> = {};
  #timer: Disposable | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note<Name extends keyof Notes>(name: Name, value: Notes[Name]): void {
    if (plainText(this.#notes[name]) === plainText(value)) return;
    this.#notes = { ...this.#notes, [name]: value };
    this.#changedNotes = { ...this.#changedNotes, [name]: value };
    this.#sendSoon();
  }

  /** A row of null is removed. */
  set<Name extends TableName>(name: Name, key: string, row: Rows[Name] | null): void {
    const table = tableOf(this.#rows, name);
    const text = JSON.stringify(row);
    if ((table.get(key) ?? "null") === text) return;
    if (row === null) table.delete(key);
    else table.set(key, text);
    tableOf(this.#changedRows, name).set(key, text);
    this.#sendSoon();
  }

  replace<Name extends TableName>(name: Name, rows: ReadonlyMap<string, Rows[Name]>): void {
    for (const key of tableOf(this.#rows, name).keys()) if (!rows.has(key)) this.set(name, key, null);
    for (const [key, row] of rows) this.set(name, key, row);
  }

  /** Calls `page` with the JSON of a {@link Patch} that has everything, and then with each change. */
  follow(page: (patch: string) => void): Disposable {
    page(this.#patch(this.#notes, this.#rows));
    this.#pages.add(page);
    return { [Symbol.dispose]: () => void this.#pages.delete(page) };
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#pages.clear();
  }

  #sendSoon(): void {
    this.#timer ??= this.#clock.after(gatherMs, () => {
      const patch = this.#patch(this.#changedNotes, this.#changedRows);
      this.#timer = undefined;
      this.#changedNotes = {};
      this.#changedRows = new Map();
      for (const page of this.#pages) page(patch);
    });
  }

  #patch(notes: Patch["notes"], rows: Texts): string {
    const tables = [...rows].map(([name, table]) => {
      const pairs = [...table].map(([key, text]) => `[${JSON.stringify(key)},${text}]`);
      return `"${name}":[${pairs.join(",")}]`;
    });
    return `{"nowMs":${this.#clock.nowMs()},"notes":${plainText(notes)},"rows":{${tables.join(",")}}}`;
  }
}

function tableOf(texts: Texts, name: TableName): Map<string, string> {
  const table = texts.get(name) ?? new Map<string, string>();
  texts.set(name, table);
  return table;
}
