/** Carries out a drawn sequence at real coordinators in simulated time, and asks the rules after each command. */
import { readOwnEvacuation } from "../../../../src/cluster/rpc/codec/evacuation-codec.ts";
import { reportClients } from "../../../support/client-reports.ts";
import type { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import { type Command, type CommandName, SimulatedCommands } from "../../../support/simulated-commands.ts";
import { answerTo, quickPolicy, remapRequest, twoAddresses } from "../../../support/simulated-requests.ts";
import { brokenRules, heldBy, type Observation, type Outcome, outcomeOf, type Snapshot } from "./rules.ts";
import { addresses, type CommandStep, drawSequence, type Step } from "./steps.ts";

export interface Report {
  /** Of each step with a command. */
  readonly outcomes: readonly `${CommandName} ${Outcome}`[];
  /** The rules that the first wrong step has broken. The sequence ends there. */
  readonly faults: readonly string[];
  /** Each step with its result. */
  readonly log: readonly string[];
}

const lateClientsMs = 2_500;
const connectionsMs = 9_000;
const resumeDeadlineMs = 20_000;
const shutdownMs = 6_000;

/** `lacksUndo`: the client undoes by itself, as at a leader of version 0.7.0. */
export async function runSequence(seed: number, { lacksUndo = false } = {}): Promise<Report> {
  const { steps, skipsChecks } = drawSequence(seed);
  using cluster = await twoAddresses();
  const run = new Run(cluster, skipsChecks);
  run.commands.lacksUndo = lacksUndo;
  await run.prepare();
  const outcomes: `${CommandName} ${Outcome}`[] = [];
  const log = [`seed ${seed}${skipsChecks ? ", with a check that fails" : ""}`];
  for (const step of steps) {
    const seen = await run.take(step);
    const { holders, cordoned } = await run.snapshot();
    log.push(`${JSON.stringify(step)}: ${seen?.result ?? ""} -> ${[...holders.values()]}; cordoned: ${[...cordoned]}`);
    if (seen === undefined) continue;
    outcomes.push(`${seen.command} ${outcomeOf(seen.result)}`);
    const faults = brokenRules(seen);
    if (faults.length > 0) return { outcomes, faults, log };
  }
  return { outcomes, faults: cluster.coordinators.flatMap(({ errors }) => errors), log };
}

class Run {
  readonly commands: SimulatedCommands;
  readonly #cluster: SimulatedCluster;
  readonly #skips: { readonly skipChecks?: true };
  #broken: string | undefined;
  #haveClientsCome = true;
  #keys = 0;
  readonly #userCordons = new Set<string>();
  /** By host, the commands that a further one of the same name may repeat. */
  readonly #repeatable = new Map<string, ReadonlySet<CommandName>>();
  /** By host; see {@link Observation.owed}. */
  readonly #owed = new Map<string, readonly string[]>();
  /** By address, the host that it has left in its last move, if a drain or a resume has made that. */
  readonly #left = new Map<string, string>();

  constructor(cluster: SimulatedCluster, skipsChecks: boolean) {
    this.#cluster = cluster;
    this.#skips = skipsChecks ? { skipChecks: true } : {};
    this.commands = new SimulatedCommands(cluster);
  }

  async prepare(): Promise<void> {
    const cluster = this.#cluster;
    reportClients(cluster, (host) =>
      !this.#haveClientsCome ? "absent" : host === this.#broken ? "refused" : "served",
    );
    for (const node of cluster.agents) node.failsChecks = true;
    for (const address of this.#skips.skipChecks ? addresses : [])
      await cluster.ask((leader) => leader.updateAddress(address, { checks: ["tcp:9"] }, "operator"));
    await cluster.clock.advance(1_000);
  }

  /** Returns when no address moves any more. */
  async take(step: Step): Promise<Observation | undefined> {
    const before = await this.snapshot();
    if (step.kind === "drain" || step.kind === "resume") return await this.#command(step, before);
    const { host } = step;
    if (step.kind === "break") this.#broken = host;
    else if (step.kind === "remap") {
      const more = { policy: { ...quickPolicy, ...this.#skips }, idempotencyKey: `remap${this.#keys++}` };
      await answerTo(this.#cluster, (leader) => leader.createRemap(remapRequest(step.address, host, more)));
    } else if (step.kind === "shutdown") await this.#shutDown(host);
    else await this.#cluster.ask((leader) => leader.cordonInstance(host, step.kind === "cordon", "operator"));
    if (step.kind === "cordon") this.#userCordons.add(host);
    if (step.kind === "uncordon") this.#userCordons.delete(host);
    const after = await this.#settle();
    for (const address of movedBetween(before, after)) this.#left.delete(address);
    if (step.kind === "shutdown") this.#owe(host, movedBetween(before, after));
    return undefined;
  }

  async snapshot(): Promise<Snapshot> {
    const leader = await this.#cluster.clock.until("a leader", () => this.#cluster.leaders[0]?.coordinator.leader);
    return {
      holders: new Map(addresses.map((address) => [address, leader.inventory.address(address)?.instance ?? ""])),
      cordoned: new Set(leader.cluster.inventory.cordoned),
    };
  }

  async #shutDown(source: string): Promise<void> {
    const request = { source, withinMs: shutdownMs, idempotencyKey: `off${this.#keys++}`, requestedBy: source };
    const started = await answerTo(this.#cluster, (leader) => leader.evacuations.start(readOwnEvacuation(request)));
    if (started.ok) this.#repeatable.delete(source);
  }

  async #command(step: CommandStep, before: Snapshot): Promise<Observation> {
    const cluster = this.#cluster;
    const { host, interrupt } = step;
    const node = cluster.node(host);
    const awaited = addresses.filter((address) => this.#left.get(address) === host && node.flowsOf(address) > 0);
    this.#haveClientsCome = step.clients === "always";
    if (step.hasConnections)
      for (const address of addresses) cluster.node(before.holders.get(address) ?? "").open(address, 1);
    // The agents report the change of the clients.
    await cluster.clock.advance(600);
    using events = this.#schedule(step);
    let command = step.kind;
    let running = this.#start(command, step);
    if (interrupt !== undefined) {
      const atMs = cluster.clock.monotonicMs() + interrupt.afterMs;
      await cluster.clock.until("Ctrl-C", () => running.result !== undefined || cluster.clock.monotonicMs() >= atMs);
      if (running.result === undefined) {
        running.pressCtrlC();
        command = interrupt.next ?? command;
        if (interrupt.next !== undefined) running = this.#start(command, step);
      }
    }
    const result = await this.commands.finish(running);
    events.dispose();
    const hasConnections = addresses.some((address) => node.flowsOf(address) > 0);
    const atEnd = await this.snapshot();
    const seen = {
      ...{ step, command, result, before, atEnd, after: await this.#settle(), hasConnections, awaited },
      broken: this.#broken,
      isRepetition: this.#repeatable.get(host)?.has(command) === true,
      hasUserCordon: this.#userCordons.has(host),
      owed: this.#owed.get(host) ?? [],
    };
    this.#remember(seen);
    return seen;
  }

  #start(name: CommandName, { host, to }: CommandStep): Command {
    // A resume removes every cordon.
    if (name === "resume") this.#userCordons.delete(host);
    const more = name === "resume" ? { deadlineMs: resumeDeadlineMs } : { to: to === undefined ? [] : [to] };
    return this.commands.start(name, { instance: host, ...this.#skips, ...more });
  }

  /** What happens while the commands run. */
  #schedule({ kind, host, clients, meanwhile, interrupt }: CommandStep): DisposableStack {
    const cluster = this.#cluster;
    const timers = new DisposableStack();
    const at = (ms: number, work: () => void): void => void timers.use(cluster.clock.after(ms, work));
    if (clients === "late")
      at(lateClientsMs, () => {
        this.#haveClientsCome = true;
      });
    if (kind === "drain" || interrupt?.next === "drain")
      at(connectionsMs, () => {
        for (const address of addresses) cluster.node(host).close(address);
      });
    if (meanwhile?.event === "new leader")
      at(meanwhile.afterMs, () => {
        cluster.leaders[0]?.crash();
        cluster.start();
      });
    if (meanwhile?.event === "cordon")
      at(meanwhile.afterMs, () => {
        this.#userCordons.add(host);
        void cluster.leaders[0]?.coordinator.cordonInstance(host, true, "operator");
      });
    return timers;
  }

  #remember({ step: { kind, host }, command, result, before, after }: Observation): void {
    const outcome = outcomeOf(result);
    const moved = movedBetween(before, after);
    for (const address of moved) this.#left.set(address, before.holders.get(address) ?? "");
    const names = new Set([...(outcome === "success" ? [] : [...(this.#repeatable.get(host) ?? []), kind]), command]);
    if (outcome === "undone") names.delete(command);
    this.#repeatable.set(host, names);
    if (outcome === "success" && command === "drain") this.#owe(host, heldBy(host, before));
    else this.#owed.delete(host);
    if (!after.cordoned.has(host)) this.#userCordons.delete(host);
  }

  #owe(host: string, moved: readonly string[]): void {
    this.#owed.set(host, [...(this.#owed.get(host) ?? []), ...moved]);
  }

  async #settle(): Promise<Snapshot> {
    const cluster = this.#cluster;
    const isAtRest = (): boolean => {
      const leader = cluster.leaders[0]?.coordinator.leader;
      const switches = leader?.cluster.openRemaps().some(({ record }) => record.phase.kind !== "draining");
      return switches === false && leader?.evacuations.list(true).every(({ phase }) => phase !== "moving") === true;
    };
    await cluster.leader();
    await cluster.clock.advance(300);
    await cluster.clock.until("the end of all moves", isAtRest);
    return await this.snapshot();
  }
}

function movedBetween(before: Snapshot, after: Snapshot): string[] {
  return addresses.filter((address) => before.holders.get(address) !== after.holders.get(address));
}
