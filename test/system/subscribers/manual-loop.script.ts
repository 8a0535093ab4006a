/** Runs the manual's loop for failed events, with an SQLite file as its store. Prints the id of each event that it begins to store. */
import { readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { runInThisContext } from "node:vm";
import { BatonEvents, type ConnectionEvent } from "../../../src/sdk/events/events.ts";

const page = readFileSync(join(import.meta.dirname, "../../../docs/programs/subscribers.md"), "utf8");
const [, loop] = /^## When an event fails$.*?^```js$(.*?)^```$/ms.exec(page) ?? [];
if (loop === undefined) throw new Error("the manual has no such loop");

const database = new DatabaseSync(process.argv[2] ?? "", { timeout: 50 });
async function store({ id }: ConnectionEvent): Promise<void> {
  writeSync(1, `${id}\n`);
  // Stands for the way to a database server, so that a kill finds the replica at an event.
  await sleep(20);
  database.prepare("insert into events values (?) on conflict (id) do nothing").run(id);
}

await runInThisContext(`async (events, store) => {${loop}}`)(await BatonEvents.connect(), store);
