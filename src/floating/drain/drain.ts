/** A command's part in a drain: it counts and cuts, and notes both in the history. It needs no running agent. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { CutContext } from "../../host/connections/cut.ts";
import type { Orders } from "../../host/connections/cut-choice.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { canDestroyTcpSockets } from "../../host/kernel/sockets/sock-diag.ts";
import { Census, type Connections, countOf } from "../census.ts";
import { cutConnections } from "../cut.ts";
import { type HistoryFile, lookTime } from "../history/history-file.ts";
import type { Look } from "../history/moves.ts";
import { holdingPeers } from "../history/recorder.ts";
import { DrainCuts } from "./drain-cuts.ts";
import { lookAtDrain, type Progress } from "./progress.ts";

export class Drain implements Disposable {
  readonly #census = new Census();
  readonly #context: CutContext;
  readonly #addresses: readonly FloatingAddress[];
  readonly #history: HistoryFile;
  readonly #cuts: ReadonlyMap<IpAddress, DrainCuts>;
  #progress: Progress | undefined;
  #looks: readonly Look[] = [];
  cut = 0;
  /** Connections that were cut, and whose ends have got no reset. */
  unanswered = 0;

  constructor(context: CutContext, addresses: readonly FloatingAddress[], history: HistoryFile) {
    this.#context = context;
    this.#addresses = addresses;
    this.#history = history;
    this.#cuts = new Map(
      addresses.map(({ address }) => [address, new DrainCuts(address, this.#census, context.clock)]),
    );
  }

  /** Only the agent notes that this host holds an address, because it notices a bypass sooner. */
  look(): Progress {
    const time = lookTime();
    this.#progress = lookAtDrain(this.#census, this.#addresses, time.atMs, this.#progress);
    const peers = holdingPeers(this.#census, this.#addresses);
    this.#looks = Array.from(this.#progress.draining, ([address, own]): Look => {
      const isResting = this.#addresses.some((entry) => entry.address === address && this.#census.isResting(entry));
      return {
        kind: "look",
        address,
        holds: false,
        isResting,
        peer: peers.get(address),
        remaining: countOf(own),
        ...time,
      };
    });
    this.#history.note(this.#looks);
    return this.#progress;
  }

  /** Cuts connections of the last look, but none of an address that was here. Returns false if the kernel can't. */
  async reset(orders: Orders | "all"): Promise<boolean> {
    const chosen = new Map<IpAddress, Connections>();
    for (const [address, own] of this.#progress?.draining ?? []) {
      const some = orders === "all" ? own : this.#cuts.get(address)?.choose(own, orders);
      if (some !== undefined && countOf(some) > 0) chosen.set(address, some);
    }
    if (chosen.size === 0) return true;
    if ([...chosen.values()].some(({ sockets }) => sockets.length > 0) && !canDestroyTcpSockets(this.#census.diag))
      return false;
    // Before the cut, so that the history does not call them kept if this process is killed.
    const cuts = Array.from(chosen, ([address, some]) => {
      return { kind: "cut" as const, address, count: this.#cuts.get(address)?.countNew(some) ?? 0 };
    });
    this.#history.note(cuts);
    for (const { count } of cuts) this.cut += count;
    const { unresettable, unanswered } = await cutConnections(chosen, this.#context);
    this.unanswered += unanswered;
    if (unresettable > 0) return false;
    if (orders === "all") this.#history.note(this.#looks.map((look) => ({ ...look, remaining: 0, ...lookTime() })));
    return true;
  }

  [Symbol.dispose](): void {
    this.#census[Symbol.dispose]();
  }
}
