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
  /** Of the leader; 1: one whole processor. */
  readonly cpuShare: { readonly before: number; readonly withConsoles: number; readonly after: number };
}

const [openRemaps, consoles, loads, changes] = [100, 10, 7, 15];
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
  await publishFlows(cluster);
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
  const ofPage = await measurePage(cluster, url);
  for (let index = 1; index < consoles; index++) await startConsole(cluster, running);
  const withConsoles = await share(`with ${consoles} consoles`, seconds * 1_000);
  await running.disposeAsync();
  const cpuShare = { before, withConsoles, after: await share("without consoles again", seconds * 250) };
  return {
    bench: "console",
    size: `${agents} instances, ${addresses} addresses, ${openRemaps} open remaps`,
    ...ofPage,
    cpuShare,
  };
}

export function consoleTable({ size, pageBytes, usableMs, keyMs, changeMs, cpuShare }: ConsoleResult): string {
  const times = (values: readonly number[]): string =>
    `${percentile(values, 50).toFixed(0)} ms (${Math.min(...values).toFixed(0)} to ${Math.max(...values).toFixed(0)})`;
  const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
  const rows = [
    ["page, compressed", `${(pageBytes / 1_000).toFixed(1)} kB`],
    ["until the overview is painted", times(usableMs)],
    ["from a key in the search to the next picture", times(keyMs)],
    ["from a new remap to its row", times(changeMs)],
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

/** One connection for each address, so that the counts of connections are as long as the list of addresses. */
async function publishFlows({ bus, size, signal }: ScaleCluster): Promise<void> {
  const [owner, ignore] = [agentName(size.agents - 1), () => undefined];
  await using publisher = new FlowPublisher({
    bus,
    instance: owner,
    shards,
    boot: randomBytes(16),
    onSnapshotNeeded: ignore,
    onError: ignore,
  });
  for (let index = 0; index < size.addresses; index++) {
    const key = {
      address: addressAt(index, "public"),
      protocol: "tcp",
      peer: addressAt(0, "private"),
      peerPort: 1_024,
      port: 80,
    } as const;
    const flow: Flow = { key, owner, state: "open", openedAtMs: Date.now(), generation: 1n };
    await publisher.snapshot(key.address, [flow], signal);
  }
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

/** An expression for the page: resolves with the time of the first picture in which `selector` matches. */
function painted(selector: string, time: string): string {
  return `new Promise((resolve) => {
    const look = () => document.querySelector('${selector}') ? setTimeout(() => resolve(${time})) : requestAnimationFrame(look);
    requestAnimationFrame(look);
  })`;
}

async function load(browser: Browser, url: string): Promise<readonly [Page, number]> {
  const page = await browser.newPage();
  await page.addInitScript(`window.usable = ${painted('[aria-label="Instances"] tbody tr', "performance.now()")}`);
  await page.goto(url);
  return [page, await page.evaluate<number>("window.usable")];
}

async function measurePage(
  cluster: ScaleCluster,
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
  await page.evaluate(`addEventListener("keydown", ({ timeStamp }) => {
    window.key = ${painted("main", "performance.now() - timeStamp")};
  })`);
  for (const key of [..."198.18.7.12", ...Array<string>(11).fill("Backspace")]) {
    await page.getByRole("searchbox").press(key);
    keyMs.push(await page.evaluate<number>("window.key"));
  }
  const files = `performance.getEntries().filter(({ name }) => !name.includes("/api/"))`;
  const pageBytes = await page.evaluate<number>(`${files}.reduce((sum, file) => sum + (file.encodedBodySize ?? 0), 0)`);
  return { pageBytes, usableMs, keyMs, changeMs };
}
