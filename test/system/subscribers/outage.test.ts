/** Replicas that run the manual's loop, with a viewer's permissions at a real NATS server, and a real database that fails. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { baton } from "../../unit/cli/baton.ts";
import { type Reader, startEventSource, startReader, until } from "./event-source.ts";

const outageMs = 60_000;
const batches = 60;
const poisoned = "e20.2";

async function killAtAnEvent({ child }: Reader): Promise<void> {
  await once(child.stdout ?? child, "data");
  child.kill("SIGKILL");
  expect(await once(child, "exit")).toEqual([null, "SIGKILL"]);
}

it("every good event is stored despite an outage of a minute, a poisoned event and a killed replica (T6, T15, T16)", async () => {
  const folder = mkdtempSync(join(tmpdir(), "baton-outage-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "events.db");
  using database = new DatabaseSync(file, { timeout: 20_000 });
  database.exec(`pragma journal_mode = wal; create table events (id text primary key check (id <> '${poisoned}'))`);
  const storedIds = () =>
    database
      .prepare("select id from events order by id")
      .all()
      .map(({ id }) => id);
  await using source = await startEventSource();
  const [events, env] = [await source.as("view"), source.env("view")];
  const start = () => startReader([process.execPath, join(import.meta.dirname, "manual-loop.script.ts"), file], env);
  await using first = start();
  await using second = start();
  await using victim = start();
  const good = ["before"];
  await source.publish(good);
  await until("the replicas work", () => storedIds().length === 1);

  // More events fail than a subscription can record.
  database.exec("begin immediate");
  const killed = killAtAnEvent(victim);
  for (let batch = 0; batch < batches; batch++) {
    const ids = [0, 1, 2, 3].map((index) => `e${batch}.${index}`);
    good.push(...ids.filter((id) => id !== poisoned));
    await Promise.all([source.publish(ids), sleep(outageMs / batches)]);
  }
  await killed;
  expect(storedIds()).toEqual(["before"]);
  database.exec("rollback");

  const listed = async () => (await events.subscriptions())[0];
  await until("no event waits", async () => (await listed())?.pendingMessages === 0);
  expect(storedIds()).toEqual(good.toSorted());
  expect((await listed())?.failedEvents).toMatchObject([
    { state: "set-aside", message: { id: poisoned }, reason: expect.stringContaining("CHECK constraint failed") },
  ]);

  database.exec(`begin immediate; alter table events rename to old; create table events (id text primary key);
    insert into events select id from old; commit`);
  expect((await baton(["subscriptions", "redeliver", "audit", "--all"], env)).out).toContain("will get 1 event again");
  await until("the list is empty", async () => (await listed())?.failedEvents === undefined);
  expect(storedIds()).toEqual([...good, poisoned].sort());
  expect([first.child.exitCode, second.child.exitCode]).toEqual([null, null]);
});
