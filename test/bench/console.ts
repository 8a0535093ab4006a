/**
 * Measures the console beside a large cluster: a real coordinator, tracker and NATS server, simulated nodes, real consoles
 * and Chromium. All of them share this machine, so clock times include the work of the others.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Browser, Page } from "playwright-core";
import { FlowPublisher } from "../../src/cluster/bus/flow-publisher.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import type { Flow } from "../../src/core/flow/flow.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import { launchBrowser } from "../support/browser.ts";
import { killed } from "../support/killed.ts";
import { percentile } from "./ratio.ts";
import { ScaleCluster, shards } from "./scale/cluster.ts";
import { addressAt, agentName } from "./scale/simulated-node.ts";

export const consoleDefaults = { agents: 1_000, addresses: 10_000, seconds: 120 };

export interface ConsoleOptions extends Readonly<typeof consoleDefaults> {
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface ConsoleResult {
  readonly bench: "console";
  readonly size: string;
  readonly pageBytes: number;
  /** From the navigation until the table of instances is painted. */
  readonly usableMs: readonly number[];
  /** From a key in the search field until the next picture. */
  readonly keyMs: readonly number[];
  /** From the leader's time of a new remap until the overview is painted with it. */
  readonly changeMs: readonly number[];
  /** From an agent's event of a new connection until the overview is painted with the new number. */
  readonly countMs: readonly number[];
  /** From the call that cordons or uncordons an instance until the overview is painted with it. */
  readonly cordonMs: readonly number[];
  /** Of the leader; 1: one whole processor. */
  readonly cpuShare: { readonly before: number; readonly withConsoles: number; readonly after: number };
}

const [openRemaps, consoles, loads, changes] = [100, 10, 7, 15];
/** The instance whose row is observed. It drains, so the row is among the first. */
const probed: string = agentName(0);
const shownTimeoutMs = 30_000;
const settleMs = 15_000;

export async function benchConsole({
  agents,
  addresses,
  seconds,
  say,
  signal,
}: ConsoleOptions): Promise<ConsoleResult> {
  say(`starting ${agents} agents with ${addresses} addresses`);
  await using cluster = await ScaleCluster.open(
    { agents, addresses, coordinators: 1, nats: 1, gateways: 3, spare: 2 },
    signal,
  );
  cluster.startCoordinators();
  await cluster.startNodes();
  await using connections = new Connections(cluster);
  connections.start();
  const begun = await Promise.all(Array.from({ length: openRemaps }, (_, index) => begin(cluster, index)));
  for (const { id } of begun) await cluster.calls.waitForRemap(id, "draining");
  const share = async (what: string, ms: number): Promise<number> => {
    say(`the leader's processor time ${what}`);
    await sleep(settleMs, signal);
    const usedMs = await cluster.leaderClock();
    await sleep(ms, signal);
    return usedMs() / ms;
  };
  const before = await share("without consoles", seconds * 250);
  await using running = new AsyncDisposableStack();
  const url = await startConsole(cluster, running);
  say("the page");
  const ofPage = await measurePage(cluster, connections, url);
  await Promise.all(Array.from({ length: consoles - 1 }, () => startConsole(cluster, running)));
  const withConsoles = await share(`with ${consoles} consoles`, seconds * 1_000);
  await running.disposeAsync();
  const cpuShare = { before, withConsoles, after: await share("without consoles again", seconds * 250) };
  return {
    bench: "console",
    size: `${agents} instances, ${addresses} addresses, ${openRemaps} open remaps, ${agents} changes of counts a second`,
    ...ofPage,
    cpuShare,
  };
}

export function consoleTable(result: ConsoleResult): string {
  const { size, pageBytes, usableMs, keyMs, changeMs, countMs, cordonMs, cpuShare } = result;
  const times = (values: readonly number[]): string =>
    `${percentile(values, 50).toFixed(0)} ms (${Math.min(...values).toFixed(0)} to ${Math.max(...values).toFixed(0)})`;
  const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
  const rows = [
    ["page, compressed", `${(pageBytes / 1_000).toFixed(1)} kB`],
    ["until the overview is painted", times(usableMs)],
    ["from a key in the search to the next picture", times(keyMs)],
    ["from a new remap to its row", times(changeMs)],
    ["from a new connection to its count", times(countMs)],
    ["from a cordon to its badge", times(cordonMs)],
    [
      "leader without consoles, before and after",
      `${percent(cpuShare.before)}, ${percent(cpuShare.after)} of a processor`,
    ],
    [`leader with ${consoles} consoles`, percent(cpuShare.withConsoles)],
  ] as const;
  return [size, "", ...rows.map(([what, value]) => what.padEnd(48) + value)].join("\n");
}

function begin({ calls, size }: ScaleCluster, index: number): Promise<Remap> {
  const target = agentName((index + Math.floor(size.agents / 2)) % size.agents);
  return calls.createRemap({ address: addressAt(index, "public"), target, policy: { lingerMs: 3_600_000 } });
}

/** Keeps one connection at each address, and opens and closes further ones. */
class Connections implements AsyncDisposable {
  readonly #cluster: ScaleCluster;
  readonly #running = new AsyncDisposableStack();
  readonly #busy: FlowPublisher;
  readonly #probe: FlowPublisher;

  constructor(cluster: ScaleCluster) {
    const ignore = (): undefined => undefined;
    const common = { bus: cluster.bus, shards, onSnapshotNeeded: ignore, onError: ignore };
    const publisherOf = (instance: string) =>
      this.#running.use(new FlowPublisher({ ...common, instance, boot: randomBytes(16) }));
    this.#cluster = cluster;
    this.#busy = publisherOf(agentName(cluster.size.agents - 1));
    this.#probe = publisherOf(probed);
  }

  start(): void {
    const { addresses, agents } = this.#cluster.size;
    for (let index = 0; index < addresses; index++) this.#busy.change(flowAt(index, 1_024, "open"));
    const beganMs = performance.now();
    let made = 0;
    const change = (): void => {
      for (; made < (agents * (performance.now() - beganMs)) / 1_000; made++)
        this.#busy.change(flowAt(made % addresses, 1_025, Math.floor(made / addresses) % 2 === 0 ? "open" : "closed"));
    };
    this.#running.adopt(setInterval(change, 200), clearInterval);
  }

  /** Call it after the instance's remap has begun, because that snapshot would end this publisher's run. */
  openProbe(number: number): void {
    this.#probe.change(flowAt(this.#cluster.size.addresses - 1, 2_000 + number, "open"));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#running.disposeAsync();
  }
}

function flowAt(index: number, peerPort: number, state: Flow["state"]): Omit<Flow, "owner"> {
  const [address, peer] = [addressAt(index, "public"), addressAt(0, "private")];
  return { key: { address, protocol: "tcp", peer, peerPort, port: 80 }, state, openedAtMs: Date.now(), generation: 1n };
}

/** A console reads the cluster whether or not a page is open. Returns its URL. */
async function startConsole(cluster: ScaleCluster, running: AsyncDisposableStack): Promise<string> {
  const servers = ["--endpoint", cluster.endpoints.join(), "--nats", cluster.natsServers.join()];
  const args = ["console", "--no-open", "--json", "--listen", "127.0.0.1:0", ...servers];
  const env = { PATH: process.env["PATH"], HOME: cluster.directory };
  const child = running.adopt(
    spawn(join(repositoryRoot, "bin/baton"), args, { env, stdio: ["ignore", "pipe", "inherit"] }),
    killed,
  );
  for await (const line of createInterface(child.stdout)) return (JSON.parse(line) as { url: string }).url;
  throw new Error("baton console has ended before it printed its URL");
}

/** An expression for the page: resolves with the time of the first picture in which `selector` matches, and its `text` passes `test`. */
function painted(selector: string, time: string, test = "true"): string {
  return `new Promise((resolve) => {
    const passes = (text) => text !== undefined && ${test};
    const look = () => passes(document.querySelector('${selector}')?.textContent) ? setTimeout(() => resolve(${time})) : requestAnimationFrame(look);
    requestAnimationFrame(look);
  })`;
}

/** Makes changes, and returns the time until each shows in a cell of the observed row. `testOf` is as in {@link painted}. */
async function timeChanges(
  page: Page,
  column: number,
  testOf: (number: number) => string,
  change: (number: number) => unknown,
  signal: AbortSignal,
): Promise<number[]> {
  const cell = `[aria-label="Instances"] tr:has(a[href="/instances/${probed}"]) > :nth-child(${column})`;
  const times: number[] = [];
  for (let number = 1; number <= changes; number++) {
    await page.evaluate(`void (window.shown = ${painted(cell, "Date.now()", testOf(number))})`);
    // A fixed pause would always meet the leader's rounds at the same moment.
    await sleep(Math.random() * 700, signal);
    const beganMs = Date.now();
    await change(number);
    times.push(
      (await abortable(page.evaluate<number>("window.shown"), signal, systemClock.timeout(shownTimeoutMs))) - beganMs,
    );
  }
  return times;
}

async function load(browser: Browser, url: string): Promise<readonly [Page, number]> {
  const page = await browser.newPage();
  await page.addInitScript(`window.usable = ${painted('[aria-label="Instances"] tbody tr', "performance.now()")}`);
  await page.goto(url);
  return [page, await page.evaluate<number>("window.usable")];
}

async function measurePage(
  cluster: ScaleCluster,
  connections: Connections,
  url: string,
): Promise<Omit<ConsoleResult, "bench" | "size" | "cpuShare">> {
  await using browser = await launchBrowser();
  const [usableMs, keyMs, changeMs]: [number[], number[], number[]] = [[], [], []];
  // The first page also waits for the console's first reading of the cluster.
  for (let index = 0; index <= loads; index++) {
    const [page, ms] = await load(browser, url);
    if (index > 0) usableMs.push(ms);
    await page.close();
  }
  const [page] = await load(browser, url);
  for (let index = openRemaps; index < openRemaps + changes; index++) {
    await sleep(1_000, cluster.signal);
    const row = `[aria-label="Open remaps"] a[href="/instances/${agentName(index % cluster.size.agents)}"]`;
    await page.evaluate(`void (window.shown = ${painted(row, "Date.now()")})`);
    const { phaseAtMs } = await begin(cluster, index);
    changeMs.push((await page.evaluate<number>("window.shown")) - (phaseAtMs.preparing ?? Number.NaN));
  }
  const counts = (number: number): string => `text.endsWith("${number}")`;
  const countMs = await timeChanges(page, 4, counts, (number) => connections.openProbe(number), cluster.signal);
  const badge = (number: number): string => `/cordoned/i.test(text) === ${number % 2 === 1}`;
  const cordon = (number: number) => cluster.calls.cordonInstance(probed, number % 2 === 1);
  const cordonMs = await timeChanges(page, 2, badge, cordon, cluster.signal);
  await page.evaluate(`addEventListener("keydown", ({ timeStamp }) => {
    window.key = ${painted("main", "performance.now() - timeStamp")};
  })`);
  for (const key of [..."198.18.7.12", ...Array<string>(11).fill("Backspace")]) {
    await page.getByRole("searchbox").press(key);
    keyMs.push(await page.evaluate<number>("window.key"));
  }
  const files = `performance.getEntries().filter(({ name }) => !name.includes("/api/"))`;
  const pageBytes = await page.evaluate<number>(`${files}.reduce((sum, file) => sum + (file.encodedBodySize ?? 0), 0)`);
  return { pageBytes, usableMs, keyMs, changeMs, countMs, cordonMs };
}
