/** A lab with a pair of instances for each seed, and the three ways in which baton tells of connections. */
import { spawn } from "node:child_process";
import { cpSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { tryCommand } from "../../../services/lab/command.ts";
import { natsClient, outsideEndpoints } from "../../../services/lab/config-files.ts";
import type { OpenLab } from "../../../services/lab/directory.ts";
import { defaultOptions } from "../../../services/lab/options.ts";
import { FlowDirection, FlowState, Protocol } from "../../../src/cluster/gen/baton/v1/flow.ts";
import { TrackerServiceClient } from "../../../src/cluster/gen/baton/v1/tracker.ts";
import { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { dial, unary } from "../../../src/cluster/rpc/client/client.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { until } from "../../support/until.ts";
import type { Event, ListedFlow, Listing } from "./judge/reports.ts";
import type { Key } from "./truth/log.ts";

/** The checkout whose baton is tested. `TRUTH_CHECKOUT` names another version. */
const checkout = resolve(process.env["TRUTH_CHECKOUT"] ?? repositoryRoot);
const program = join(checkout, "bin/baton");
// Each version writes the configuration of its own services.
const labs: typeof import("../../../services/lab/lab.ts") = await import(join(checkout, "services/lab/lab.ts"));
const services: typeof import("../../../services/lab/services.ts") = await import(
  join(checkout, "services/lab/services.ts")
);

/** A lab has at most nine instances. */
export const pairsMax = 4;
export const withinMs = 120_000;
const inTime = (): AbortSignal => AbortSignal.timeout(2 * withinMs);
/** The command takes most of a second to start, so all seeds share its answers. */
const listingReuseMs = 5_000;
const directions: Readonly<Record<number, string>> = { [FlowDirection.IN]: "in", [FlowDirection.OUT]: "out" };

export class Cluster implements AsyncDisposable {
  readonly lab: OpenLab;
  readonly calls: BatonClient;
  readonly #tracker: TrackerServiceClient;
  readonly #events: Event[] = [];
  readonly #resources: AsyncDisposableStack;
  #listing: { readonly beganMs: number; readonly answer: Promise<Listing> } | undefined;

  private constructor(lab: OpenLab, resources: AsyncDisposableStack) {
    this.lab = lab;
    this.#resources = resources;
    this.calls = resources.use(new BatonClient(outsideEndpoints(lab.plan, lab.directory), { requestedBy: "test" }));
    this.#tracker = dial(TrackerServiceClient, `unix:${lab.directory.socket("tracker1")}`);
    resources.defer(() => this.#tracker.close());
  }

  static async start(name: string, pairs: number): Promise<Cluster> {
    await labs.removeLab(name, inTime());
    await using resources = new AsyncDisposableStack();
    resources.defer(async () => void (await labs.removeLab(name, inTime())));
    const options = { ...defaultOptions, name, instances: 2 * pairs, trackers: 1, family: "dual" } as const;
    return new Cluster(await labs.createLab(options, () => undefined, inTime()), resources.move());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#resources.disposeAsync();
  }

  async removeAddresses(): Promise<void> {
    for (const { address } of await this.calls.listAddresses()) await this.calls.removeAddress(address);
  }

  /** Starts `baton flows --follow`, which drops repeats. */
  followEvents(): void {
    const nats = natsClient(this.lab.plan).servers.join(",");
    const command = [program, "flows", "--follow", "--since", "1h", "--json", "--nats", nats];
    const child = spawn("ip", ["netns", "exec", this.namespace("tracker1"), "nice", "-n", "-10", ...command], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    this.#resources.defer(() => killed(child));
    createInterface(child.stdout).on("line", (line) => this.#events.push({ ...JSON.parse(line), readMs: Date.now() }));
  }

  /** With the gaps that concern all addresses. */
  eventsOf(address: string): readonly Event[] {
    return this.#events.filter((event) => (event.address ?? address) === address);
  }

  async listFlows(address: string): Promise<Listing> {
    if (this.#listing === undefined || Date.now() - this.#listing.beganMs > listingReuseMs)
      this.#listing = { beganMs: Date.now(), answer: this.#listAll() };
    const listing = await this.#listing.answer;
    return { ...listing, flows: listing.flows.filter((flow) => flow.address === address) };
  }

  /** Undefined if the tracker says that it can't tell. */
  async lookUp(keys: readonly Key[]): Promise<Listing | undefined> {
    const beganMs = Date.now();
    const request = { keys: keys.map((key) => ({ ...key, protocol: Protocol.TCP })), atLeast: [], layouts: [] };
    const bounds = { signal: inTime(), deadlineMs: withinMs };
    const { answers } = await unary(this.#tracker, "lookupFlows", { ...request, columns: undefined }, bounds);
    if (answers.some(({ answer }) => answer?.$case === "unknown")) return undefined;
    const flows = keys.flatMap((key, index): ListedFlow[] => {
      const answer = answers[index]?.answer;
      if (answer?.$case !== "owned") return [];
      const { owner, state, direction } = answer.value;
      return [{ ...key, owner, isHalfOpen: state === FlowState.HALF_OPEN, direction: directions[direction] }];
    });
    return { source: "LookupFlows", period: [beganMs, Date.now()], flows };
  }

  namespace(host: string): string {
    return labs.hostOf(this.lab, host).namespace;
  }

  async baton(host: string, ...args: readonly string[]): Promise<string> {
    const command = ["netns", "exec", this.namespace(host), program, ...args];
    const { code, stdout, stderr } = await tryCommand("ip", command, { timeoutMs: withinMs });
    // `baton flows` exits with 1 if its list is empty while an agent is down.
    if (code !== 0 && stdout !== "[]\n") throw new Error(`baton ${args.join(" ")} has failed at ${host}: ${stderr}`);
    return stdout;
  }

  agentConfig(instance: string): string {
    return this.lab.directory.config(`agent-${instance}`);
  }

  endAgent(instance: string, how: "killService" | "stopService"): Promise<void> {
    return services[how](this.lab, labs.serviceOf(this.lab, `agent-${instance}`), inTime());
  }

  async startAgent(instance: string): Promise<void> {
    const service = labs.serviceOf(this.lab, `agent-${instance}`);
    services.startService(this.lab, service);
    await labs.untilReady(this.lab, [service], inTime());
    await until(`${instance} is connected`, withinMs, async () =>
      (await this.calls.listInstances()).some(({ name, connected }) => name === instance && connected),
    );
  }

  /** Returns a new directory with the services' logs. */
  keepLogs(): string {
    const directory = mkdtempSync(join(tmpdir(), "baton-truth-"));
    cpSync(dirname(this.lab.directory.log("any")), directory, { recursive: true });
    return directory;
  }

  async #listAll(): Promise<Listing> {
    const beganMs = Date.now();
    const endpoint = outsideEndpoints(this.lab.plan, this.lab.directory).join(",");
    const rows: (Key & { owner: string; state: string })[] = JSON.parse(
      await this.baton("tracker1", "flows", "--json", "--endpoint", endpoint),
    );
    const flows = rows.map((row) => ({ ...row, isHalfOpen: row.state === "half-open" }));
    return { source: "baton flows", period: [beganMs, Date.now()], flows };
  }
}
