/** Writes down what happens in a run, one line for each event. */
import { createHash } from "node:crypto";
import type { AgentAddress } from "../../../src/core/node/state.ts";
import type { RemapRecord } from "../../../src/core/remap/record.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { FakeNode } from "../../support/fake-node.ts";
import type { WorldEvent } from "./surroundings.ts";

interface Line {
  readonly text: string;
  /** Faults and requests are causes. All else follows from them. */
  readonly isCause: boolean;
}

/** A short transcript has the last causes, and the last lines of any kind. */
const [shortCausesMax, shortEndMax] = [20, 25];

export class Transcript {
  readonly #clock: Clock;
  readonly #lines: Line[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get all(): readonly string[] {
    return this.#lines.map(({ text }) => text);
  }

  get short(): readonly string[] {
    const earlier = this.#lines.slice(0, -shortEndMax);
    const causes = earlier.filter(({ isCause }) => isCause).slice(-shortCausesMax);
    const end = this.#lines.slice(-shortEndMax);
    return [...causes.map(({ text }) => text), ...(earlier.length > 0 ? ["..."] : []), ...end.map(({ text }) => text)];
  }

  get digest(): string {
    return createHash("sha256").update(this.all.join("\n")).digest("hex");
  }

  write(text: string, isCause = false): void {
    this.#lines.push({ text: `${(this.#clock.monotonicMs() / 1_000).toFixed(3).padStart(8)} s  ${text}`, isCause });
  }

  note(event: WorldEvent): void {
    if (event.kind === "record") this.write(`stored ${recordText(event.record)}`);
    else if (event.kind === "lease") this.write(`stored ${event.key} of ${event.lease.leader}`);
    else if (event.kind === "applied") this.write(`${event.node.name} applies ${stateText(event.node)}`);
    else if (event.kind === "flip") this.write(`the provider sends ${event.address} to ${event.to}`);
    else if (event.kind === "call")
      this.write(`${event.host} asks the provider to move ${event.request.address} to ${event.request.instance}`);
  }
}

function recordText({ id, step, address, source, target, generation, phase, requestedBy }: RemapRecord): string {
  const details = Object.values(phase).map((value) => (typeof value === "object" ? value.code : value));
  const by = step === 1 ? ` by ${requestedBy}` : "";
  return `${id}.${step}: ${address}#${generation} ${source} to ${target}${by}, ${details.filter(Boolean).join(" ")}`;
}

function stateText({ held, agentState, gatewayState }: FakeNode): string {
  const parts = [
    ...(agentState?.addresses ?? []).map(addressText),
    ...(agentState?.links ?? []).map(({ id, peer }) => `link ${id} to ${peer}`),
    ...(gatewayState?.mappings ?? []).map((each) => `${each.address}#${each.generation} to ${each.private}`),
    ...(gatewayState?.accepts ?? []).map((each) =>
      [each.retiring ? "retires" : "accepts", each.private, ...(each.ports ?? [])].join(" "),
    ),
  ];
  return `${held?.term}.${held?.generation}: ${parts.join("; ") || "nothing"}`;
}

function addressText({ address, generation, egress, follows, onHost, guarded, cut, share }: AgentAddress): string {
  const words = [
    `${address}#${generation}`,
    ...Object.values(egress),
    ...follows.map(({ owner }) => `follows ${owner}`),
    onHost?.announce && "announced",
    guarded && "guarded",
    cut && "cut",
    share && `share ${share.percent}`,
  ];
  return words.filter(Boolean).join(" ");
}
