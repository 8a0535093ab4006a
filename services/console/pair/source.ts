/** A host with floating addresses and no cluster as the source of the console's data. It changes nothing. */
import type { Finding } from "../../../src/core/status/findings.ts";
import type { Health } from "../../../src/core/status/judge.ts";
import type { CountReader } from "../../../src/floating/counting/count-reader.ts";
import { flowsOf } from "../../../src/floating/drain/flows.ts";
import { lookAtDrain } from "../../../src/floating/drain/progress.ts";
import { HistoryFile } from "../../../src/floating/history/history-file.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { surveyPeers } from "../../../src/floating/survey.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import { version } from "../../../src/runtime/version.ts";
import type { Board } from "../board.ts";
import { clientFilter, type FlowSearch, type FoundFlows, flowSearch, flowsShownMax } from "../flow-search.ts";
import type { Fault, Link, Session, Tables } from "../model/tables.ts";
import type { Call, Source } from "../source.ts";
import { type HostFacts, type PairTables, tablesOfPair } from "./rows.ts";

/** The host's configuration, and what `baton status` says of it. */
export interface PairHost {
  readonly name: string;
  readonly stateDirectory: string;
  readonly served: readonly FloatingAddress[];
  readonly counts: CountReader;
  readonly health: Health;
  readonly findings: readonly Finding[];
}

export interface PairOptions {
  readonly clock: Clock;
  readHost(): Promise<PairHost>;
  faultOf(error: unknown): Fault;
}

const pauseMinMs = 1_000;
/** The host serves clients, and a look may read all their connections. So looks get at most this share of a processor. */
const processorShareMax = 0.1;

export class PairSource implements Source {
  readonly session: Session = { source: "pair", mayAct: false, mayAddHosts: false };
  readonly calls: Source["calls"] = new Map<string, Call>([
    ["flows", { kind: "read", input: flowSearch, run: (search: FlowSearch) => Promise.resolve(this.#search(search)) }],
  ]);
  readonly #options: PairOptions;
  readonly #board: Board;
  #host: PairHost | undefined;
  #moves: Tables["moves"] = new Map();

  constructor(options: PairOptions, board: Board) {
    this.#options = options;
    this.#board = board;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, readHost, faultOf } = this.#options;
    let link: Link = {};
    while (!signal.aborted) {
      const before = process.cpuUsage();
      try {
        this.#host = await readHost();
        this.#show(this.#host);
        link = { confirmedAtMs: clock.nowMs() };
      } catch (error) {
        link = { ...link, fault: faultOf(error).message };
      }
      this.#board.note("link", link);
      const { user, system } = process.cpuUsage(before);
      await clock
        .sleep(Math.max(pauseMinMs, (user + system) / 1_000 / processorShareMax), signal)
        .catch(() => undefined);
    }
  }

  #show(host: PairHost): void {
    const board = this.#board;
    const { health, findings } = host;
    const tables = tablesOfPair(readFacts(host, this.#options.clock), this.#moves);
    this.#moves = tables.moves;
    for (const name of Object.keys(tables) as (keyof PairTables)[]) board.replace(name, tables[name]);
    board.note("status", { health, findings, leader: undefined, parts: [], singleFailures: [], isComplete: false });
    board.note("counting", "complete");
    board.note("isLoaded", true);
  }

  #search({ address, client }: FlowSearch): FoundFlows {
    const { name: owner = "", served = [] } = this.#host ?? {};
    using kernelReader = new FloatingKernelReader();
    const isOfClient = clientFilter(client);
    let found = 0;
    const connections = kernelReader.connections(
      served.filter((entry) => entry.address === address),
      (key) => isOfClient({ key }) && found++ <= flowsShownMax,
    );
    const all = [...connections].flatMap((own) => [...flowsOf(...own)]);
    return {
      flows: all.slice(0, flowsShownMax).map((flow) => ({ ...flow, owner })),
      isCut: all.length > flowsShownMax,
    };
  }
}

function readFacts(host: PairHost, clock: Clock): HostFacts {
  using kernelReader = new FloatingKernelReader();
  // Only a change of the file can cause a warning.
  const moves = new HistoryFile(host, () => undefined).moves();
  const nowMs = clock.nowMs();
  const { busy, draining } = lookAtDrain(kernelReader, host.counts, host.served, nowMs);
  const groups = new Map(Array.from(draining, ([address, own]) => [address, own.groups]));
  return { name: host.name, version, nowMs, peers: surveyPeers(kernelReader, host.served), busy, groups, moves };
}
