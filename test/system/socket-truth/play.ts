/** Plays the plan of one seed at its site, and collects what baton says meanwhile. */
import { setTimeout as delay } from "node:timers/promises";
import { Random } from "../../simulation/random.ts";
import { until } from "../../support/until.ts";
import { withinMs } from "./cluster.ts";
import { judge } from "./judge/judge.ts";
import { clockTime, type Difference, type Listing, noticedMs, type Reports } from "./judge/reports.ts";
import type { Plan, PlannedLife } from "./plan.ts";
import type { Site } from "./site.ts";
import { emptyLog, keyText } from "./truth/log.ts";
import { portsOfPath, Scene } from "./truth/scene.ts";
import { flushEntries } from "./truth/tracking-table.ts";
import { holdsWithin } from "./truth/waiting.ts";

export interface Outcome {
  readonly reports: Reports;
  /** When each act began, and its disturbance. */
  readonly acts: readonly (readonly [atMs: number, name: string])[];
  readonly differences: readonly Difference[];
  /** Lives that could not go as planned, such as a connection that broke. */
  readonly failures: readonly string[];
}

const listingIntervalMs = 1_000;
/** Long lives continue from this time of an act on, so some do before its disturbance, and some after it. */
const continuationMs = 3_000;

export class Play {
  readonly #site: Site;
  readonly #plan: Plan;
  readonly #listings: Listing[] = [];
  readonly #failures: string[] = [];
  readonly #actsBegun: readonly PromiseWithResolvers<void>[];
  readonly #longLives: Promise<void>[] = [];
  /** The port of the connections that only show that events arrive. */
  #probePort = 0;
  #probes = 0;

  constructor(site: Site, plan: Plan) {
    this.#site = site;
    this.#plan = plan;
    this.#actsBegun = plan.acts.map(() => Promise.withResolvers<void>());
  }

  async run(): Promise<Outcome> {
    await this.#beginBeforeBaton();
    const acts: [number, string][] = [];
    const over = new AbortController();
    const watching = this.#watchListings(over.signal).catch((error) => this.#fail("listing", error));
    try {
      for (const [index, { disturbance, dice, lives }] of this.#plan.acts.entries()) {
        this.#actsBegun[index]?.resolve();
        acts.push([Date.now(), disturbance.name]);
        const { long = [], short = [] } = Object.groupBy(lives, ({ life }) => (life.isLong ? "long" : "short"));
        this.#longLives.push(...long.map((each) => this.#live(each)));
        const disturbed = disturbance.disturb(this.#site, dice).catch((error) => this.#fail(disturbance.name, error));
        await Promise.all([disturbed, ...short.map((each) => this.#live(each))]);
      }
      await Promise.all(this.#longLives);
      await this.#untilSettled();
    } finally {
      over.abort();
      await watching;
    }
    const reports = this.#reports();
    return { reports, acts, differences: judge(this.#site.log, reports), failures: this.#failures };
  }

  /** The holder is a machine that has served its clients without baton. */
  async #beginBeforeBaton(): Promise<void> {
    const site = this.#site;
    const { cluster, traits, log } = site;
    const { instance } = site.holder;
    await cluster.endAgent(instance.name, "stopService");
    await cluster.baton(instance.name, "agent", "--cleanup", "--config", cluster.agentConfig(instance.name));
    await site.build();
    if (traits.kind.isOnHost)
      await site.sh(instance.namespace, `ip address add ${site.onDevice(site.address, "eth0", "own")}`);
    const waiting = new Set<PlannedLife>();
    for (const elder of this.#plan.elders)
      this.#longLives.push(this.#live({ ...elder, startMs: 0 }, () => waiting.add(elder), elder.startMs));
    await until(
      "the first connections",
      withinMs,
      () => waiting.size + this.#failures.length >= this.#plan.elders.length,
    );
    site.countBytes();
    await cluster.startAgent(instance.name);
    site.holder = { instance, localAddress: await traits.kind.add(site) };
    await this.#probe();
    log.startedMs = Date.now();
  }

  async #live(planned: PlannedLife, onWait?: () => void, waitMs = planned.startMs): Promise<void> {
    const { life, path, number, dice, startMs, laterAct } = planned;
    const later = async (): Promise<void> => {
      onWait?.();
      await this.#actsBegun[laterAct]?.promise;
      await delay(continuationMs + waitMs);
    };
    const name = `${life.name} (${path})`;
    await delay(startMs);
    using scene = new Scene(this.#site, { life: name, path, number, dice, later }, this.#site.log);
    await life.live(scene).catch((error) => this.#fail(`${name} at port ${scene.key().port}`, error));
  }

  /** Makes connections until one has had its events, which follow all earlier events of the holder. */
  async #probe(): Promise<void> {
    const { cluster, address } = this.#site;
    const role = { life: "probe", path: "incoming", number: portsOfPath - 1, dice: new Random(0) } as const;
    const peerPorts = new Set<number>();
    const hasEvents = (): boolean =>
      cluster
        .eventsOf(address)
        .some((event) => event.event === "closed" && event.port === this.#probePort && peerPorts.has(event.peerPort));
    using scene = new Scene(this.#site, { ...role, later: () => Promise.resolve() }, emptyLog());
    this.#probePort = scene.key().port;
    await until(`events of ${address}`, withinMs, async () => {
      const index = this.#probes++;
      peerPorts.add(scene.key(index).peerPort);
      // The address may not reach its holder yet.
      await scene.open(index).then(
        (connection) => connection.close("host"),
        () => undefined,
      );
      return await holdsWithin(2_000, hasEvents);
    });
  }

  async #watchListings(signal: AbortSignal): Promise<void> {
    const { cluster, address, log } = this.#site;
    const repeat = async (list: () => Promise<Listing | undefined>): Promise<void> => {
      let lastMs = 0;
      while (!signal.aborted) {
        const listing = await list();
        if (listing !== undefined && listing.period[0] > lastMs)
          this.#listings.push({ ...listing, flows: listing.flows.filter(({ port }) => port !== this.#probePort) });
        lastMs = listing?.period[0] ?? lastMs;
        await delay(listingIntervalMs);
      }
    };
    await Promise.all([repeat(() => cluster.listFlows(address)), repeat(() => cluster.lookUp([...log.keys.values()]))]);
  }

  /** Waits until baton agrees that all connections have ended, or until it has had its time for that. */
  async #untilSettled(): Promise<void> {
    const { log, instances } = this.#site;
    const endedMs = Date.now();
    const bothSince = (ms: number, holds: (listing: Listing) => boolean): boolean =>
      new Set(this.#listings.filter((each) => each.period[0] > ms && holds(each)).map(({ source }) => source)).size ===
      2;
    const lasting = log.attempts.filter(({ isTranslated, period }) => isTranslated || period[1] > endedMs);
    const mayStay = new Set(lasting.map(({ key }) => keyText(key)));
    const agrees = (): boolean =>
      bothSince(endedMs, ({ flows }) => flows.every((flow) => flow.isHalfOpen && mayStay.has(keyText(flow)))) &&
      judge(log, this.#reports()).every(({ kind }) => kind !== "count");
    await until("the last listings", withinMs, () => agrees() || bothSince(endedMs + noticedMs, () => true));
    // The removal of the last entries must cause no further event.
    for (const { namespace } of instances) flushEntries(namespace);
    await this.#probe();
  }

  #reports(): Reports {
    const { cluster, address } = this.#site;
    const events = cluster.eventsOf(address).filter((event) => event.event === "gap" || event.port !== this.#probePort);
    return { events, listings: this.#listings };
  }

  #fail(what: string, error: unknown): void {
    this.#failures.push(`${clockTime(Date.now())} ${what}: ${error}`);
  }
}
