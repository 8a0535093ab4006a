/**
 * Runs a scenario, which is a text, on simulated nodes. A line that begins with `>` is a command, and one with `#` a
 * comment. All other lines are the output of the command before them: every phase, and every order to every node as the
 * difference from the node's previous state.
 */

import { expect } from "vitest";
import { parse } from "yaml";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import { receivedCause } from "../../../../src/core/api/released-phrases.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import { FakeCluster, ip } from "../../../support/fake-cluster.ts";
import type { FakeNode } from "../../../support/fake-node.ts";

/** Returns the scenario with the output that its commands have now. */
export async function transcriptOf(scenario: string): Promise<string> {
  const run = new Run();
  for (const line of scenario.split("\n")) {
    if (line.startsWith("#")) run.lines.push(...(run.lines.at(-1)?.startsWith("#") === false ? [""] : []), line);
    if (line.startsWith(">")) await run.command(line);
  }
  return `${run.lines.join("\n")}\n`;
}

type Command = (run: Run, words: string[]) => unknown;

const order =
  (kind: "abort" | "cut" | "release"): Command =>
  (run, [number]) =>
    run.answer(run.cluster.remaps.command(run.idOf(number), { kind, by: "test" }, "test"));

const commands: Readonly<Record<string, Command>> = {
  /** `add ADDRESS INSTANCE` */
  add: (run, [address = "", instance = ""]) => run.cluster.addAddress(ip(address), instance),
  /** `open INSTANCE ADDRESS` opens two connections, and `close` ends all. */
  open: (run, [name = "", address = ""]) => run.cluster.node(name).open(ip(address), 2),
  close: (run, [name = "", address = ""]) => run.cluster.node(name).close(ip(address)),
  /** `remap ADDRESS TARGET [POLICY]`, with the policy in YAML. */
  remap: (run, [address = "", target = "", ...policy]) =>
    run.answer(run.cluster.create(ip(address), target, (parse(policy.join(" ")) ?? {}) as Partial<RemapPolicy>)),
  /** `abort NUMBER`: remaps are numbered from 1. */
  abort: order("abort"),
  cut: order("cut"),
  release: order("release"),
  /** `pause NODE`: the node applies no order until `resume NODE`. */
  pause: (run, [name = ""]) => run.paused.add(name),
  resume: (run, [name = ""]) => run.paused.delete(name),
  /** `cut-off NODE` drops all packets from and to the host. */
  "cut-off": (run, [name = ""]) => run.cluster.cutOff(run.cluster.node(name)),
  /** The leader crashes, the next one reads the store, and all nodes connect to it. */
  takeover: (run) => {
    run.cluster.lead();
    run.cluster.connectAll();
  },
  /** `wait SECONDS` */
  wait: async (run, [seconds]) => {
    for (let second = 0; second < Number(seconds); second++) {
      await run.cluster.tick(1_000);
      await run.cluster.settle();
    }
  },
};

class Run {
  readonly cluster = new FakeCluster({ instances: 3, gateways: 1 });
  readonly lines: string[] = [];
  readonly paused = new Set<string>();
  readonly #states = new Map<string, readonly string[]>();
  readonly #phases = new Map<string, string>();
  #published = 0;

  constructor() {
    const deliver = this.cluster.order.bind(this.cluster);
    this.cluster.order = (node) => !this.paused.has(node.name) && deliver(node);
    for (const node of this.cluster.nodes) node.onApply = () => this.#noteOrder(node);
    this.cluster.connectAll();
  }

  async command(line: string): Promise<void> {
    const [name = "", ...words] = line.slice(1).trim().split(/\s+/);
    const command = commands[name];
    if (command === undefined) throw new Error(`unknown command: ${line}`);
    await this.cluster.settle();
    if (this.lines.at(-1)?.startsWith(" ")) this.lines.push("");
    this.lines.push(line);
    await command(this, words);
    await this.cluster.settle();
    this.#notePhases();
    for (const { id, waitingFor } of this.cluster.remaps.list(undefined, true))
      for (const { node, what, cause } of waitingFor) {
        // Version 0.5.0 decides by the text what later ones decide by the cause.
        expect(receivedCause("wait", what, "") === "source-offline").toBe(cause === "source-offline");
        this.#write(`${id} waits for ${node} ${what}`);
      }
  }

  async answer(asked: ReturnType<FakeCluster["create"]>): Promise<void> {
    await this.cluster.settle();
    const answer = await asked;
    if (!answer.ok) this.#write(`refused with ${answer.error.code}: ${answer.error.message}`);
  }

  idOf(number: string | undefined): string {
    return [...this.#phases.keys()][Number(number) - 1] ?? "unknown";
  }

  #noteOrder({ name, agentState, gatewayState }: FakeNode): void {
    this.#notePhases();
    const before = this.#states.get(name) ?? [];
    const after = stateLines(agentState ?? gatewayState ?? {});
    this.#states.set(name, after);
    const removed = before.filter((line) => !after.includes(line)).map((line) => `- ${line}`);
    const added = after.filter((line) => !before.includes(line)).map((line) => `+ ${line}`);
    for (const [index, line] of [...removed, ...added].entries())
      this.#write(`${(index ? "" : name).padEnd(5)}${line}`);
  }

  #notePhases(): void {
    for (const remap of this.cluster.published.slice(this.#published)) {
      const phase = phaseText(remap);
      if (this.#phases.get(remap.id) === phase) continue;
      this.#phases.set(remap.id, phase);
      this.#write(`${remap.id} is ${phase}`);
    }
    this.#published = this.cluster.published.length;
  }

  /** Replaces the ids of remaps by their numbers. */
  #write(text: string): void {
    const ids = [...this.#phases.keys()];
    this.lines.push(`  ${text.replace(/\br\d+\b/g, (id) => `R${ids.indexOf(id) + 1}`)}`);
  }
}

function phaseText({ phase, outcome, error }: Remap): string {
  return [phase, outcome === phase ? undefined : outcome, error?.message].filter(Boolean).join(": ");
}

/** One line for each element of a list. The configuration, which is the same in every state, is left out. */
function stateLines(state: object): string[] {
  return Object.entries(state).flatMap(([key, value]) => {
    if (["fabric", "publicPrefixes", "probeSource"].includes(key)) return [];
    return (Array.isArray(value) ? value : [value]).flatMap((element) => {
      if (key !== "addresses") return [`${key} ${text(element)}`];
      const { follows, ...address } = element as { follows: object[] };
      return [`${key} ${text(address)}`, ...follows.map((follow) => `follows ${text(follow)}`)];
    });
  });
}

/** Sorts fields by name, and leaves out those that are false or empty. */
function text(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(text).join(", ")}]`;
  if (typeof value !== "object" || value === null) return String(value);
  const fields = Object.entries(value)
    .filter(([, field]) => field !== false && !(Array.isArray(field) && field.length === 0))
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([key, field]) => {
      if (field === true) return key;
      return typeof field === "object" && !Array.isArray(field) ? `${key}=(${text(field)})` : `${key}=${text(field)}`;
    });
  return fields.join(" ");
}
