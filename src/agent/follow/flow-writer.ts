/**
 * Writes the trackers' reports into the kernel's sets, as far as the sets have room. A full set must not keep flows out of
 * the others: a SYN flood at the owner fills the set of handshakes. Flows that are left out count as unknown.
 */

import type { LinkId } from "../../core/node/state.ts";
import { followFlows, type ReportedFlow, type SetChange } from "../../host/dataplane/agent/flow-sets.ts";
import { setName } from "../../host/dataplane/nft/names.ts";
import { SetFull } from "../../host/kernel/nftables/set-changes.ts";
import type { Logger } from "../../runtime/log.ts";
import type { PooledSets } from "../kernel/pooled-sets.ts";

/** Time for which a refused kind of change is left out, because the kernel needs milliseconds to undo a transaction. */
const pauseMs = 1_000;

export type FlowSetsKernel = Pick<PooledSets, "changeSets" | "absentFrom" | "sharedName">;

export class FlowWriter {
  readonly #kernel: FlowSetsKernel;
  readonly #log: Logger;
  /** When each kind of change was refused, within the last {@link pauseMs}. */
  readonly #refusedAtMs = new Map<string, number>();

  constructor(kernel: FlowSetsKernel, log: Logger) {
    this.#kernel = kernel;
    this.#log = log;
  }

  /**
   * A report can arrive after the client has ended the flow and reused its ports at the holder. `follow` would send the
   * new connection to the owner, so it gets no flow whose handshake the holder has accepted. While the agent
   * looks the flows up, they are in the set `adding`, so that the holder accepts no handshake after the look-up.
   *
   * @param flows at most `addingEntriesMax`
   * @throws KernelError ENOENT if a set is missing; SetFull if ended flows stay in a set from which they don't expire soon.
   * The comparison with the next snapshot removes them.
   */
  write(link: LinkId, flows: readonly ReportedFlow[]): void {
    const changes = followFlows(link, flows);
    const isAddition = ({ action, set }: SetChange): boolean =>
      action === "add" && set === setName.ofLink("follow", link);
    const adding = {
      set: setName.ofLink("adding", link),
      flows: changes.filter(isAddition).flatMap((one) => one.flows),
    };
    if (adding.flows.length === 0) {
      this.#apply(link, changes);
      return;
    }
    this.#kernel.changeSets([{ ...adding, action: "add" }]);
    const withoutOwn = (change: SetChange): SetChange =>
      isAddition(change)
        ? { ...change, flows: this.#kernel.absentFrom(setName.ofLink("own_syn", link), change.flows) }
        : change;
    const removal: SetChange = { ...adding, action: "remove" };
    try {
      this.#apply(link, [...changes.map(withoutOwn), removal]);
    } catch (error) {
      this.#kernel.changeSets([removal]);
      throw error;
    }
  }

  /** A faster {@link write} for the first filling of new sets before the switch, when the holder accepts no handshake yet. */
  load(link: LinkId, flows: readonly ReportedFlow[]): void {
    this.#apply(link, followFlows(link, flows));
  }

  #apply(link: LinkId, wanted: readonly SetChange[]): void {
    const nowMs = performance.now();
    for (const [kind, atMs] of this.#refusedAtMs) if (nowMs - atMs >= pauseMs) this.#refusedAtMs.delete(kind);
    const changes = wanted.filter((change) => !this.#refusedAtMs.has(this.#kindOf(change)));
    if (this.#fits(changes)) return;
    for (const change of changes) {
      if (this.#fits([change])) continue;
      if (change.action === "remove" && change.set !== setName.ofLink("half", link))
        throw new SetFull(`could not remove ended flows from the full set ${change.set}`);
      this.#refusedAtMs.set(this.#kindOf(change), nowMs);
      this.#log.warn({ set: change.set }, "a set of flows is full: the policy for unknown packets applies to the rest");
    }
  }

  #fits(changes: readonly SetChange[]): boolean {
    try {
      this.#kernel.changeSets(changes);
      return true;
    } catch (error) {
      if (error instanceof SetFull) return false;
      throw error;
    }
  }

  /** A full set refuses the changes of all links that share it. */
  #kindOf({ action, set }: SetChange): string {
    return `${action} ${this.#kernel.sharedName(set)}`;
  }
}
