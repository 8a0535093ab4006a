/** Asks each driver about the instances' private addresses. The question is part of a poll's `locate`. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { NodeHello } from "../../core/node/status.ts";
import { type DriverOutcome, surveyMax } from "../../core/remap/edges/driver-contract.ts";
import { surveyOf } from "../../core/remap/edges/survey.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { DriverCalls } from "./driver-calls.ts";

export interface SurveysParts {
  readonly cluster: ClusterState;
  readonly calls: DriverCalls;
  readonly clock: Clock;
}

/** The question costs further calls, and a remap of the address waits for them. */
const intervalMs = 30_000;

export class Surveys {
  readonly #parts: SurveysParts;
  /** By edge: when it was last asked, and which agents ran then. */
  readonly #asked = new Map<string, { readonly atMs: number; readonly runs: ReadonlySet<string> }>();

  constructor(parts: SurveysParts) {
    this.#parts = parts;
  }

  /** The edges whose answers are older than the start of an agent. An instance may get a public address when it starts. */
  outdated(): string[] {
    const edges = [...this.#parts.cluster.edges.surveys.keys()];
    return edges.filter((edge) => this.#runs().some((run) => this.#asked.get(edge)?.runs.has(run) !== true));
  }

  async locate(edge: string, address: IpAddress): Promise<DriverOutcome<"locate"> | undefined> {
    const { cluster, calls, clock } = this.#parts;
    const sinceMs = clock.monotonicMs() - (this.#asked.get(edge)?.atMs ?? Number.NEGATIVE_INFINITY);
    const isDue = sinceMs >= intervalMs || this.outdated().includes(edge);
    if (!isDue) return await calls.call(edge, "locate", { address });
    this.#asked.set(edge, { atMs: clock.monotonicMs(), runs: new Set(this.#runs()) });
    const survey = this.#hellos()
      .flatMap(({ privateAddresses }) => privateAddresses)
      .slice(0, surveyMax);
    const found = await calls.call(edge, "locate", { address, survey });
    if (found !== undefined && "at" in found && found.survey) cluster.edges.surveys.set(edge, surveyOf(found.survey));
    return found;
  }

  #runs(): string[] {
    return this.#hellos().map(({ boot }) => boot);
  }

  #hellos(): NodeHello[] {
    return [...this.#parts.cluster.world.agents.values()].slice(0, surveyMax).flatMap(({ hello }) => hello ?? []);
  }
}
