/**
 * The gateway: holds the current state, writes it to the kernel, and reports its status.
 *
 * It first compares a state's fence, then validates the state, and only then writes it, in one transaction. Rules in
 * the kernel or a state on disk from an earlier run are used until the next state replaces them. Without them nothing
 * is forwarded.
 */

import type { AddressFamily, IpAddress, Prefix } from "../core/flow/address.ts";
import { type Fence, judgeFence, withUnknownState } from "../core/node/fence.ts";
import type { GatewayState } from "../core/node/state.ts";
import { emptyStatus, type NodeFault, type NodeStatus } from "../core/node/status.ts";
import { checkSurroundings, GatewayChecker } from "../host/dataplane/gateway/gateway-check.ts";
import {
  closedTable,
  type GatewayDevices,
  gatewayTable,
  translatedFamilies,
} from "../host/dataplane/gateway/gateway-ruleset.ts";
import { dueToGo, type RetirementWatches, watchRetiring } from "../host/dataplane/gateway/retirement.ts";
import { checkFence } from "../host/dataplane/nft/fence-table.ts";
import { gatewayGuard } from "../host/dataplane/nft/guard-table.ts";
import type { Removals } from "../host/kernel/removals.ts";
import type { Prover } from "../host/proof/prover.ts";
import type { Logger } from "../runtime/log.ts";
import type { KernelTable, WriteOutcome } from "./kernel-table.ts";

export interface OrderedGatewayState {
  readonly fence: Fence;
  readonly state: GatewayState;
}

export interface GatewayParts {
  readonly table: Pick<KernelTable, "fence" | "hasRules" | "write" | "guard" | "forget" | "retiringPackets">;
  readonly devices: GatewayDevices;
  /** Addresses of a device of this host. */
  addressesOf(device: string): readonly IpAddress[];
  /** Their packets are dropped until there is a state. */
  readonly publicPrefixes: readonly Prefix[];
  readonly prover: Pick<Prover, "want" | "reports" | "faults">;
  readonly removals: Pick<Removals, "note">;
  readonly log: Logger;
}

export class Gateway {
  readonly #parts: GatewayParts;
  readonly #checker = new GatewayChecker();
  /** Fence of the state in the kernel. */
  #fence: Fence | undefined;
  /** The state in the kernel; undefined if there is none, or if only an earlier run knew it. */
  #state: GatewayState | undefined;
  /** Retiring translations of the state that are already removed from the kernel. */
  #gone: ReadonlySet<IpAddress> = new Set();
  #watches: RetirementWatches = new Map();
  #faults: readonly NodeFault[] = [];
  #refusal: NodeFault | undefined;
  /** How often the gateway restored rules that another program had removed. */
  rewritten = 0;

  constructor(parts: GatewayParts) {
    this.#parts = parts;
  }

  /**
   * Starts with the saved state, or else with the rules that are already in the kernel.
   * @param kept the state on disk
   * @throws Error if the kernel refuses the rules
   */
  start(kept: OrderedGatewayState | undefined): void {
    const { table, log } = this.#parts;
    const standing = table.fence;
    this.#fence = standing;
    if (kept !== undefined && judgeFence(standing, kept.fence).kind !== "refuse") {
      const fault = this.#write(kept.state, kept.fence);
      if (fault !== undefined) throw new Error(fault.message);
      this.#faults = this.#checker.check(kept.state).faults;
      log.info({ generation: kept.fence.generation.toString() }, "applied the state that an earlier run had saved");
    } else if (standing === undefined) {
      const outcome = this.#close();
      if (!outcome.ok) throw new Error(`the kernel refused the gateway's rules: ${outcome.message}`);
      log.info("nothing is forwarded until a coordinator sends a state");
    } else {
      log.warn(
        "kept the rules of the previous run, because the saved state is missing or older; the coordinator's next state will replace them",
      );
    }
  }

  /** Applies a state. Returns whether it is in the kernel. */
  apply({ fence, state }: OrderedGatewayState): boolean {
    const check = this.#checker.check(state);
    const { devices, addressesOf } = this.#parts;
    const refusal = check.refusal ?? checkSurroundings(state, { ...devices, addressesOf });
    const fault = refusalOf(this.#fence, fence) ?? refusal ?? this.#write(state, fence);
    this.#refusal = fault === undefined ? undefined : { ...fault, fence };
    if (fault === undefined) {
      this.#faults = check.faults;
      return true;
    }
    this.#parts.log.warn({ fault, generation: fence.generation.toString() }, "could not apply a state");
    return false;
  }

  /** Removes retiring translations that no packet uses any more. Returns whether the status has changed. */
  retire(nowMs: number): boolean {
    const { table, log } = this.#parts;
    const fence = table.fence;
    const retiring = this.#state?.accepts.filter((accept) => accept.retiring && !this.#gone.has(accept.private)) ?? [];
    if (this.#state === undefined || fence === undefined || retiring.length === 0) return false;
    const packets = table.retiringPackets();
    if (packets === undefined) return this.repair();
    this.#watches = watchRetiring(this.#watches, packets, nowMs);
    const due = dueToGo(this.#watches, nowMs);
    if (due.length === 0) return false;
    const fault = this.#write(this.#state, fence, new Set([...this.#gone, ...due]));
    if (fault !== undefined) log.error({ fault }, "could not remove retired translations");
    return fault === undefined;
  }

  /**
   * Restores the rules if another program has removed them from the kernel. Returns whether they were missing.
   * @throws Error if an earlier run wrote them: this run does not know them, and coordinators send the state again only
   * to a process that starts
   */
  repair(): boolean {
    const { table, removals, log } = this.#parts;
    if (table.hasRules()) return false;
    const state = this.#state;
    const fence = this.#fence;
    if (state === undefined && fence !== undefined)
      throw new Error(
        "another program removed the rules of the previous run from the kernel: restart the gateway, so that a coordinator sends them again",
      );
    removals.note(["the gateway's rules"]);
    table.forget();
    const fault = state === undefined || fence === undefined ? refusedBy(this.#close()) : this.#write(state, fence);
    if (fault === undefined) this.rewritten++;
    else log.error({ fault }, "could not restore the rules");
    return true;
  }

  /** The families that the rules translate; undefined if this run knows no state. */
  get families(): readonly AddressFamily[] | undefined {
    return this.#state && translatedFamilies(this.#state.publicPrefixes);
  }

  /** Empty if this run knows no state. */
  get fabric(): GatewayState["fabric"] {
    return this.#state?.fabric ?? [];
  }

  /** The fence from which a coordinator must continue. */
  get standing(): Fence | undefined {
    const { fence } = this.#parts.table;
    return fence !== undefined && this.#state === undefined ? withUnknownState(fence) : fence;
  }

  status(): NodeStatus {
    const { table, prover } = this.#parts;
    const applied = table.fence;
    return {
      ...emptyStatus,
      ...(applied !== undefined && { applied }),
      faults: [...this.#faults, ...(this.#refusal === undefined ? [] : [this.#refusal]), ...prover.faults()],
      proofs: prover.reports(),
      retired: [...this.#gone],
    };
  }

  /** Why the gateway is not ready; empty if it forwards by a state that it knows. */
  notReady(): readonly string[] {
    if (!this.#parts.table.hasRules()) return ["another program removed the gateway's rules from the kernel"];
    if (this.#state !== undefined) return [];
    if (this.#refusal !== undefined) return [this.#refusal.message];
    if (this.#parts.table.fence !== undefined)
      return ["the rules of the previous run still forward; no coordinator has sent a state since"];
    return ["no coordinator has sent a state yet; nothing is forwarded"];
  }

  #close(): WriteOutcome {
    const { table, devices, publicPrefixes } = this.#parts;
    return table.write(closedTable(devices, publicPrefixes), undefined);
  }

  /** `gone`: retiring translations to leave out of the kernel. */
  #write(state: GatewayState, fence: Fence, gone = this.#gone): NodeFault | undefined {
    const retiring = new Set(state.accepts.filter((accept) => accept.retiring).map((accept) => accept.private));
    const stillGone = new Set([...gone].filter((address) => retiring.has(address)));
    const outcome = this.#parts.table.write(gatewayTable(this.#parts.devices, state, stillGone), fence);
    const fault = refusedBy(outcome);
    if (fault !== undefined) return fault;
    this.#fence = fence;
    this.#gone = stillGone;
    const { table, devices, log } = this.#parts;
    const unguarded = table.guard(gatewayGuard({ publicDevice: devices.publicDevice, ...state }));
    if (unguarded !== undefined) log.warn({ message: unguarded }, "this kernel refused the guard table");
    // A leftover watch would cause the address's next retiring translation to be removed at once.
    const watched = [...this.#watches].filter(([address]) => retiring.has(address) && !stillGone.has(address));
    this.#watches = new Map(watched);
    if (state !== this.#state) this.#parts.prover.want(state);
    this.#state = state;
    return undefined;
  }
}

function refusedBy(outcome: WriteOutcome): NodeFault | undefined {
  return outcome.ok ? undefined : { code: "NODE_FAILED", message: `the kernel refused the rules: ${outcome.message}` };
}

function refusalOf(held: Fence | undefined, offered: Fence): NodeFault | undefined {
  const verdict = judgeFence(held, offered);
  const reason = verdict.kind === "refuse" ? verdict.reason : checkFence(offered);
  return reason === undefined ? undefined : { code: "INVALID_ARGUMENT", message: reason };
}
