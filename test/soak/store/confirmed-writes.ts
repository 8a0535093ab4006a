/**
 * All control hosts lose their power again and again, while clients connect, an operator changes settings, and subscribers read.
 * What each of them was told must still be true afterwards. POWER_CUTS sets the number of cuts.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasLoopDevices } from "../../system/power/disk.ts";
import type { Launch } from "../../system/secure/typed-cluster.ts";
import { faketimeLibrary } from "../../system/troubles/host-clock.ts";
import type { FileSystem } from "../../system/troubles/host-disk.ts";
import { address, patiently, Site } from "../../system/troubles/site.ts";

const cuts = Number(process.env["POWER_CUTS"] || 20);
const visitEveryMs = 20;
/** The cut comes at a random time within this period after a confirmed change. The next change is then under way. */
const cutWithinMs = 500;
const stepMs = 300_000;
/** It keeps its power, and the operator and the subscribers work on it. */
const desk = "vm-b";
const often = { ...patiently, interval: 250 };

interface Event {
  readonly event: string;
  readonly id: string;
  readonly peerPort?: number;
}

export function testPowerCuts(controlHosts: 1 | 3, fileSystem: FileSystem): void {
  if (!Number.isInteger(cuts) || cuts < 1) throw new Error("POWER_CUTS must be a whole number above 0");
  const canRun = newNatsServer && hasLoopDevices && faketimeLibrary !== undefined;
  const hosts = controlHosts === 1 ? "one control host" : "three control hosts";
  const name = `${cuts} power cuts of ${hosts} on ${fileSystem} lose nothing that was confirmed (T1, T6)`;
  it.skipIf(!canRun)(name, { timeout: (cuts + 2) * stepMs }, async () => {
    await using site = await Site.start(controlHosts, fileSystem);
    await run(site).catch((cause: unknown) => {
      throw new Error(site.cluster.logEnds(), { cause });
    });
  });
}

async function run(site: Site): Promise<void> {
  const { cluster, controlHosts } = site;
  await site.settled();
  const user = await addUser(site);
  const operator = new Operator(site, user);
  await using follower = new Subscriber(site, user, ["--follow", "--durable", "always"]);
  const caughtUp: Event[] = [];
  const catchUp = async () => caughtUp.push(...(await Subscriber.read(site, user, ["--durable", "at-times"])));
  await cluster.connect("kept", address);
  await expect.poll(() => follower.events.length, often).toBeGreaterThan(0);
  await cluster.client.visit(address, visitEveryMs);

  for (let cut = 1; cut <= cuts; cut++) {
    const begunMs = performance.now();
    await catchUp();
    await operator.changeUntil(() => site.cutPower(controlHosts));
    await Promise.all(controlHosts.map((host) => site.boot(host)));
    await operator.expectKept();
    await site.settled();
    console.log(`cut ${cut} of ${cuts}: healthy again after ${Math.round(performance.now() - begunMs)} ms`);
  }

  const visits = await cluster.client.rest();
  expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  await cluster.expectAlive("kept", "vm-a");
  const ports = visits.map(({ localPort }) => localPort);
  await expect.poll(() => withoutEvent(ports, follower.events), often).toEqual([]);
  const told = idsOf(follower.events);
  const history = await Subscriber.read(site, user, ["--since", "1d"]);
  const stored = new Set(idsOf(history));
  expect(told.filter((id) => !stored.has(id))).toEqual([]);
  await catchUp();
  expect(withoutEvent(ports, caughtUp)).toEqual([]);
  // A subscriber that has ended in order gets an event again only if the cluster has lost its position.
  expect(idsOf(caughtUp).length).toBe(new Set(idsOf(caughtUp)).size);
  const firstAt = history.findIndex(({ event }) => event === "opened");
  expect(history.slice(firstAt).filter(({ event }) => event === "gap")).toEqual([]);
  // The leader must not have needed the nodes' receipts.
  for (const host of controlHosts) expect(cluster.log(host, "coordinator")).not.toContain("the store has lost writes");
  console.log(`kept: ${operator.confirmed} changes, and ${told.length} events of ${visits.length} connections`);
}

async function addUser({ cluster }: Site): Promise<Launch> {
  const file = cluster.at("alice.json");
  const identity = await cluster.done("c1", ["users", "add", "alice", "--role", "operate"]);
  writeFileSync(file, JSON.stringify(identity), { mode: 0o600 });
  return { env: { BATON_IDENTITY: file } };
}

function idsOf(events: readonly Event[]): string[] {
  return events.map(({ id }) => id);
}

/** The clients' ports that lack an `opened`. A port that was used twice needs two. */
function withoutEvent(ports: readonly (number | undefined)[], events: readonly Event[]): (number | undefined)[] {
  const opened = new Map(events.filter(({ event }) => event === "opened").map((one) => [one.id, one]));
  const byPort = Map.groupBy(opened.values(), ({ peerPort }) => peerPort);
  return ports.filter((port) => byPort.get(port)?.pop() === undefined);
}

/** Gives the address one group after the other, with rising numbers. */
class Operator {
  confirmed = 0;
  readonly #site: Site;
  readonly #user: Launch;
  #sent = 0;
  #lastConfirmed = 0;

  constructor(site: Site, user: Launch) {
    this.#site = site;
    this.#user = user;
  }

  /** Confirms at least one change, and goes on until `cut` has ended. */
  async changeUntil(cut: () => Promise<void>): Promise<void> {
    const over = new AbortController();
    const before = this.confirmed;
    const changing = this.#change(over.signal);
    try {
      await expect.poll(() => this.confirmed, { ...patiently, interval: 5 }).toBeGreaterThan(before);
      await delay(Math.random() * cutWithinMs);
      await cut();
    } finally {
      over.abort();
      await changing;
    }
  }

  /** A later change may have been stored without a confirmation. */
  async expectKept(): Promise<void> {
    const [{ group = "" } = {}] = await this.#site.cluster.eventually<{ group?: string }[]>("c1", ["addresses"]);
    expect(Number(group.replace("change-", ""))).toBeGreaterThanOrEqual(this.#lastConfirmed);
  }

  async #change(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const child = start(this.#site, this.#user, ["addresses", "set", address, "--group", `change-${++this.#sent}`]);
      child.stdout.resume();
      child.stderr.resume();
      const [code] = await once(child, "exit", { signal }).catch(() => []);
      await killed(child);
      if (code !== 0) continue;
      this.#lastConfirmed = this.#sent;
      this.confirmed++;
    }
  }
}

/** One run of `baton flows`. */
class Subscriber implements AsyncDisposable {
  readonly events: Event[] = [];
  readonly #child: ReturnType<typeof start>;
  #errors = "";

  constructor(site: Site, user: Launch, args: readonly string[]) {
    this.#child = start(site, user, ["flows", "--json", ...args]);
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.events.push(JSON.parse(line)));
    this.#child.stderr.on("data", (text) => (this.#errors += text));
  }

  static async read(site: Site, user: Launch, args: readonly string[]): Promise<readonly Event[]> {
    await using subscriber = new Subscriber(site, user, args);
    const [code] = await once(subscriber.#child, "close", { signal: AbortSignal.timeout(stepMs) });
    expect(code, subscriber.#errors).toBe(0);
    return subscriber.events;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return killed(this.#child);
  }
}

function start({ cluster }: Site, user: Launch, args: readonly string[]) {
  const [program, ...prefix] = cluster.inside(desk, user);
  return spawn(program, [...prefix, join(repositoryRoot, "bin/baton"), ...args], { stdio: ["ignore", "pipe", "pipe"] });
}
