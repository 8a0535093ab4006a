/**
 * `baton demo`: starts a lab, opens connections of several kinds, moves their IPv4 and IPv6 address, and reports what
 * happened to each connection.
 *
 * The exit code is 0 only if every connection behaved as expected. The measuring client in services/lab/traffic decides
 * that; it imports nothing from baton. The lab is removed at the end, also after an error or Ctrl-C.
 */

import { sleep, waitFor } from "../../../src/runtime/retry.ts";
import { fabricPrefixes, firstPublicAddresses } from "../addresses.ts";
import type { OpenLab } from "../directory.ts";
import { createLab, hostOf } from "../lab.ts";
import { LabError } from "../lab-error.ts";
import { defaultOptions } from "../options.ts";
import { startServer } from "../traffic/driver.ts";
import { Http3, hasHttp3Programs, http3Packages } from "../traffic/http3.ts";
import { type RemapJson, runBaton } from "./baton.ts";
import { Clients } from "./clients.ts";
import { countEvents } from "./events.ts";
import { showHosts } from "./hosts.ts";
import { reserveLabs } from "./labs.ts";
import {
  bytesPerSecondAt,
  countIdleProcessors,
  intervalMsFor,
  measureRoundTripMs,
  overflowedDatagrams,
} from "./pace.ts";
import type { Screen } from "./screen.ts";
import {
  clientHost,
  connectionSets,
  type DemoState,
  faultsOf,
  type Group,
  groups,
  newServer,
  oldServer,
  publicAddresses,
} from "./state.ts";
import { readCardWatch, startCardWatch } from "./watch.ts";

const labName = "baton-demo";
const remapArguments = ["remap", ...publicAddresses, "--to", newServer, "--linger", "1s", "--udp-idle", "3s"];
const redrawMs = 200;
/** How long old and new connections are open at the same time. */
const sideBySideMs = 3_000;
/** Pause after closing the old connections of one kind. */
const betweenEndsMs = 400;
const beforeRemapMs = 1_500;
const phaseTimeoutMs = 60_000;

/** Draws the state of the demo, which it reads from the measuring client. */
class Progress {
  readonly #clients: readonly Clients[];
  readonly #screen: Screen;
  readonly #startMs = performance.now();
  /** By public address. */
  readonly remaps = new Map<string, RemapJson>();

  constructor(clients: readonly Clients[], screen: Screen) {
    this.#clients = clients;
    this.#screen = screen;
  }

  async state(): Promise<DemoState> {
    const states = await Promise.all(this.#clients.map((clients) => clients.state()));
    const families = states.map((state) => ({ ...state, remap: this.remaps.get(state.address) }));
    return { elapsedMs: performance.now() - this.#startMs, families };
  }

  async draw(milestone: boolean): Promise<void> {
    this.#screen.show(await this.state(), milestone);
  }

  /** Redraws the state until `done` has settled. */
  async until(done: Promise<unknown>, signal: AbortSignal): Promise<void> {
    const over = new AbortController();
    const stop = () => over.abort();
    done.then(stop, stop);
    const either = AbortSignal.any([signal, over.signal]);
    while (!either.aborted) {
      await this.draw(false);
      await sleep(redrawMs, either).catch(() => undefined);
    }
    await done;
  }
}

async function openAll(all: readonly Clients[], group: Group): Promise<void> {
  for (const set of connectionSets) await Promise.all(all.map((clients) => clients.open(group, set)));
}

/** Closes one kind after another, to show that the remaining connections stay open. */
async function closeAll(all: readonly Clients[], group: Group, pauseMs: number, signal: AbortSignal): Promise<void> {
  for (const set of connectionSets.toReversed()) {
    await Promise.all(all.map((clients) => clients.close(group, set)));
    await sleep(pauseMs, signal);
  }
}

/** Runs the remaps to their end, and draws each new phase. */
async function moveAddresses(lab: OpenLab, progress: Progress, signal: AbortSignal): Promise<void> {
  const onJson = (value: unknown) => {
    const remap = value as RemapJson;
    const milestone = remap.phase !== progress.remaps.get(remap.address)?.phase;
    progress.remaps.set(remap.address, remap);
    if (milestone) void progress.draw(true).catch(() => undefined);
  };
  const { code, stderr } = await runBaton(lab, [...remapArguments, "--yes", "--wait", "completed"], { signal, onJson });
  const errors = [...progress.remaps.values()].flatMap(({ error }) => error?.message ?? []);
  if (code !== 0) throw new LabError(`baton remap failed with exit code ${code}: ${[...errors, stderr].join("\n")}`);
}

async function perform(
  lab: OpenLab,
  all: readonly Clients[],
  screen: Screen,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const namespace = hostOf(lab, clientHost).namespace;
  const progress = new Progress(all, screen);
  screen.title(
    `\nOpening connections from ${clientHost} to ${publicAddresses.join(" and ")}, which are mapped to ${oldServer}`,
  );
  await openAll(all, groups.old);
  for (const clients of all) await clients.visit();
  await progress.until(sleep(beforeRemapMs, signal), signal);
  await progress.draw(true);
  await showHosts(lab, screen, signal);
  for (const { measuring } of all) await measuring.mark();
  for (const fabric of fabricPrefixes) await startCardWatch(namespace, fabric);

  screen.title(`\n$ baton ${remapArguments.join(" ")}`);
  const moving = moveAddresses(lab, progress, signal);
  const switched = waitFor(() => all.every(({ address }) => isDecided(progress.remaps.get(address))), {
    signal,
    timeoutMs: phaseTimeoutMs,
    what: "the switch",
  });
  await progress.until(Promise.race([switched, moving]), signal);
  await progress.until(openAll(all, groups.fresh), signal);
  await progress.until(sleep(sideBySideMs, signal), signal);
  await progress.draw(true);
  for (const { measuring } of all) await measuring.rest();
  await progress.until(closeAll(all, groups.old, betweenEndsMs, signal), signal);
  await progress.draw(true);
  await progress.until(moving, signal);
  const card = await readCardWatch(namespace);
  await closeAll(all, groups.fresh, 0, signal);
  const last = await progress.state();
  const state = { ...last, card, events: await countEvents(lab, last.families, signal) };
  const faults = faultsOf(state);
  screen.report(state, faults);
  return faults;
}

function isDecided(remap: RemapJson | undefined): boolean {
  return remap?.phaseAt["draining"] !== undefined || remap?.phase === "aborted";
}

/** Returns the exit code. */
export async function runRemapDemo(screen: Screen, signal: AbortSignal): Promise<number> {
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.use(await reserveLabs([labName], screen, signal));
  screen.title(
    `baton: moves an IPv4 and an IPv6 address from ${oldServer} to ${newServer} while their connections stay open`,
  );
  screen.say("Starting a lab in network namespaces on this host, with a certificate for every service:");
  const lab = await createLab(
    { ...defaultOptions, name: labName, secure: true, family: "dual", trackers: 0, hosting: defaultOptions.instances },
    (line) => screen.say(`  ${line}`),
    signal,
  );
  const inside = (host: string) => ["ip", "netns", "exec", hostOf(lab, host).namespace];
  for (const server of [oldServer, newServer]) cleanUp.use(await startServer(inside(server), server));
  const roundTripMs = await measureRoundTripMs(inside(clientHost), firstPublicAddresses[0].ipv4);
  const intervalMs = intervalMsFor(roundTripMs, await countIdleProcessors(signal));
  screen.say(
    `  A round trip costs ${roundTripMs.toFixed(2)} ms here. Each busy connection carries a message every ${intervalMs} ms, or ${bytesPerSecondAt(intervalMs) / 1e3} kB a second.`,
  );
  const http3 = hasHttp3Programs() ? cleanUp.use(new Http3(intervalMs)) : undefined;
  if (http3 === undefined) screen.say(`  HTTP/3 is left out. To see it, run: apt-get install ${http3Packages}`);
  for (const server of [oldServer, newServer]) await http3?.serve(inside(server), server);
  const all = publicAddresses.map((address) =>
    cleanUp.use(new Clients(address, inside(clientHost), intervalMs, http3)),
  );
  const faults = await perform(lab, all, screen, signal);
  if (faults.length === 0) return 0;
  for (const server of [oldServer, newServer]) {
    const dropped = await overflowedDatagrams(hostOf(lab, server).namespace);
    if (dropped > 0) screen.say(`${dropped} datagrams reached ${server}, whose server had no time to read them.`);
  }
  return 1;
}
