/**
 * A lab whose control hosts lose their power: NATS servers, coordinators and trackers are killed together, and their disks
 * lose what was not synchronised. Nodes reach the coordinators through a slow proxy, so that every phase lasts long enough.
 * NATS does not flush its writes here, so the leader must recover them from the nodes.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { type RemapJson, runBaton } from "../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import { untilReady } from "../../../services/lab/lab.ts";
import type { LabOptions } from "../../../services/lab/options.ts";
import type { Service } from "../../../services/lab/plan.ts";
import { killService, startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { GatewayStateDisk } from "../../../src/gateway/state-disk.ts";
import { LabFixture, publicAddress, until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { Disk, removeSyncSetting } from "./disk.ts";

/** The moment of a cut: when the coordinator's log shows that the remap has reached this phase or stage. */
export const moments = [
  ...["preparing", "arming", "aborting"],
  ...["flip", "return", "barrier", "settle", "retire"],
  ...["draining", "finalizing", "completed"],
] as const;
export type Moment = (typeof moments)[number];

interface LogLine {
  readonly remap?: string;
  readonly phase?: string;
  readonly stage?: string;
}

export const cutMs = 300_000;
const stepMs = 90_000;
const [coordinatorPort, slowPort] = [7400, 7401];
const count = 10;

export class PowerCuts implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly #cleanUp = new AsyncDisposableStack();
  readonly #client: Client;
  readonly #disks: Disk[] = [];
  #holder = "vm-a";
  #cuts = 0;

  private constructor(fixture: LabFixture) {
    this.fixture = this.#cleanUp.use(fixture);
    this.#client = fixture.client();
  }

  /** `delayMs`: of each message between a node and a coordinator. */
  static async start(theme: string, options: Partial<LabOptions>, delayMs: number): Promise<PowerCuts> {
    const cuts = new PowerCuts(await LabFixture.start(theme, options));
    try {
      await cuts.#prepare(delayMs);
      return cuts;
    } catch (error) {
      await cuts[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Moves the address to the other instance, cuts the power at this moment, and checks all until the remap has ended. */
  async cutAt(moment: Moment): Promise<void> {
    const [source, target] = [this.#holder, this.#holder === "vm-a" ? "vm-b" : "vm-a"];
    const [old, fresh] = [`old${++this.#cuts}`, `new${this.#cuts}`];
    await this.#open(old);
    for (const disk of this.#disks) await disk.sync();
    const adoptions = this.#logged(/adopting what the nodes prove/).length;
    const id = await this.#remapUntil(moment, target, old);
    await this.#cut();
    await this.#open(fresh);
    await using generations = this.#watchGenerations();
    await this.#start();

    await this.#follow(id, /draining|finalizing|completed|aborted/);
    expect(this.#logged(/adopting what the nodes prove/).length, "the cut has lost writes").toBeGreaterThan(adoptions);
    for (const group of [old, fresh]) await this.#expectProgress(group);
    for (const group of [old, fresh])
      for (const kind of await this.#client.close(group)) expect(kind.failures).toEqual({});
    const end = await this.#follow(id, /completed|aborted/);
    expect(end, JSON.stringify(end)).toMatchObject(
      moment === "aborting" ? { phase: "aborted" } : { outcome: "completed", flows: { lost: 0, cut: 0 } },
    );
    this.#holder = moment === "aborting" ? source : target;
    expect((await this.fixture.baton("addresses", "list")).json.flat()).toContainEqual(
      expect.objectContaining({ address: publicAddress, instance: this.#holder }),
    );
    for (const kind of await this.#open(`last${this.#cuts}`)) expectWhole(kind, "open", this.#holder);
    await this.#client.close(`last${this.#cuts}`);
    for (const seen of generations.seen) expect(seen).toEqual(seen.toSorted((a, b) => a - b));
    expect(await readCardWatch(this.fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanUp.disposeAsync();
  }

  #services(...kinds: readonly Service["kind"][]): readonly Service[] {
    return this.fixture.lab.plan.services.filter(({ kind }) => kinds.includes(kind));
  }

  async #prepare(delayMs: number): Promise<void> {
    const { lab } = this.fixture;
    const images = mkdtempSync(join(tmpdir(), "baton-t-disks-"));
    this.#cleanUp.defer(() => rmSync(images, { recursive: true, force: true }));
    for (const kind of ["coordinator", "tracker", "nats"] as const)
      await Promise.all(this.#services(kind).map((service) => stopService(lab, service, AbortSignal.timeout(stepMs))));
    for (const { name } of this.#services("nats")) removeSyncSetting(lab.directory.config(name));
    for (const { host } of this.#services("nats", "tracker"))
      this.#disks.push(this.#cleanUp.use(await Disk.under(lab.directory.data(host), join(images, host))));
    for (const { host } of this.#services("coordinator")) await this.#slowDown(host, delayMs);
    await startCardWatch(this.fixture.namespace("client1"), "10.77.0.0/24");
    await this.#start();
  }

  async #slowDown(host: string, delayMs: number): Promise<void> {
    const { hosts } = this.fixture.lab.plan;
    const script = new URL("../away/delay.script.ts", import.meta.url).pathname;
    const address = `10.77.0.${41 + hosts.filter(({ role }) => role === "coordinator").findIndex(({ name }) => name === host)}`;
    const [program = "", ...inside] = this.fixture.inside(host);
    const child = spawn(program, [
      ...inside,
      process.execPath,
      script,
      address,
      ...[slowPort, coordinatorPort, delayMs].map(String),
    ]);
    this.#cleanUp.defer(() => void child.kill("SIGKILL"));
    await once(child.stdout, "data");
    const rule = `ip saddr != 10.77.0.41-10.77.0.49 tcp dport ${coordinatorPort} redirect to ${slowPort}`;
    await this.fixture.nft(host, `table ip slow { chain in { type nat hook prerouting priority -100; ${rule}; }; }`);
  }

  /** Returns the remap's id. */
  async #remapUntil(moment: Moment, target: string, group: string): Promise<string> {
    const { lab } = this.fixture;
    const before = this.#logged(/remap advanced/).map(({ remap }) => remap);
    const linkedStates = () => this.#logged(/"links":[1-9].*state applied/, "agent").length;
    const linkedBefore = linkedStates();
    const stop = new AbortController();
    const ask = (...args: string[]) => void runBaton(lab, args, { signal: stop.signal }).catch(() => undefined);
    const reached = async (wanted: string): Promise<string> => {
      const find = () =>
        this.#logged(/remap advanced/).find(
          ({ remap, phase, stage }) => !before.includes(remap) && [phase, stage].includes(wanted),
        );
      await this.#explained(until(`the remap to reach ${wanted}`, stepMs, () => find() !== undefined));
      return find()?.remap ?? "";
    };
    try {
      // The abort must come before the flip, so the remap waits for a tracker that does not answer.
      if (moment === "aborting") await this.#kill(this.#services("tracker"));
      ask("remap", publicAddress, "--yes", "--linger", "200ms", "--to", target);
      if (moment === "aborting") ask("remaps", "abort", await reached("preparing"), "--yes");
      if (moment === "finalizing" || moment === "completed") {
        await reached("draining");
        for (const kind of await this.#client.close(group)) expect(kind.failures).toEqual({});
      }
      const id = await reached(moment);
      // A remap of which no node has heard is lost with the store's last writes.
      await this.#explained(until("an agent to get the remap's link", stepMs, () => linkedStates() > linkedBefore));
      await this.#kill(this.#services("nats", "coordinator", ...(moment === "aborting" ? [] : ["tracker" as const])));
      return id;
    } finally {
      stop.abort();
    }
  }

  async #kill(services: readonly Service[]): Promise<void> {
    await Promise.all(services.map((service) => killService(this.fixture.lab, service, AbortSignal.timeout(stepMs))));
  }

  async #cut(): Promise<void> {
    await Promise.all(this.#disks.map((disk) => disk.losePower()));
  }

  async #start(): Promise<void> {
    const { lab } = this.fixture;
    for (const service of this.#services("nats", "tracker", "coordinator")) startService(lab, service);
    await this.#explained(untilReady(lab, lab.plan.services, AbortSignal.timeout(stepMs)));
  }

  #open(group: string) {
    return this.#client.open({ group, kind: "push", to: publicAddress, count, intervalMs: 50 });
  }

  /** Every connection of the group that is open gets further messages, whose bytes the client checks. */
  async #expectProgress(group: string): Promise<void> {
    const records = async () =>
      (await this.#client.report({ records: true })).records.filter((each) => each.group === group);
    const before = await records();
    await until(`the connections of ${group} to continue`, stepMs, async () =>
      (await records()).every(
        ({ state, messages }, at) => state !== "open" || messages > (before[at]?.messages ?? 0) + 2,
      ),
    );
  }

  async #follow(id: string, phases: RegExp): Promise<RemapJson> {
    let remap: RemapJson | undefined;
    const hasReached = async (): Promise<boolean> => {
      remap = (await this.fixture.baton("remaps", "show", id)).json.at(-1) as RemapJson | undefined;
      return phases.test(remap?.phase ?? "");
    };
    await this.#explained(until(`the phase ${phases}`, stepMs, hasReached), () => JSON.stringify(remap));
    return remap as RemapJson;
  }

  /** The generations of the address that each gateway has on its disk, until disposed. */
  #watchGenerations(): AsyncDisposable & { readonly seen: readonly (readonly number[])[] } {
    const { directory } = this.fixture.lab;
    const disks = this.#services("gateway").map(
      ({ host }) => new GatewayStateDisk(join(directory.data(host), "gateway.state")),
    );
    const seen = disks.map((): number[] => []);
    let isOver = false;
    const watching = until("the end of the check", cutMs, async () => {
      for (const [at, disk] of disks.entries()) {
        const content = await disk.read();
        if (content.kind === "found") seen[at]?.push(Number(content.value.state.mappings[0]?.generation ?? 0));
      }
      return isOver;
    });
    return {
      seen,
      async [Symbol.asyncDispose]() {
        isOver = true;
        await watching;
      },
    };
  }

  #logged(pattern: RegExp, kind: Service["kind"] = "coordinator"): readonly LogLine[] {
    const logs = this.#services(kind).map(({ name }) => readFileSync(this.fixture.lab.directory.log(name), "utf8"));
    const lines = logs.flatMap((log) => log.split("\n").slice(0, -1));
    return lines.filter((line) => pattern.test(line)).map((line) => JSON.parse(line));
  }

  async #explained<T>(work: Promise<T>, more = (): string => ""): Promise<T> {
    return await work.catch((error: unknown) => {
      throw new Error(`${String(error)} ${more()}\n${this.fixture.logs()}`);
    });
  }
}
