/**
 * The UDP flows that don't end with their tracking entries, because other programs may delete these: the flows of an address
 * that moves away. The kernel's set `udp_sent` has them, and drain/datagram-flows.ts reports their ends.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Flow, FlowKey } from "../../core/flow/flow.ts";
import { isSelected } from "../../core/flow/port.ts";
import { type AgentAddress, type AgentState, hasSwitched, type LinkId } from "../../core/node/state.ts";
import { eachInSlices } from "../../runtime/slices.ts";

/** Visits the flows of an address in which this host has sent within the idle time. */
export type VisitSent = (link: LinkId, address: IpAddress, visit: (key: FlowKey) => void) => Promise<void>;

export class KeptDatagrams {
  readonly #visitSent: VisitSent | undefined;
  #addresses: ReadonlyMap<IpAddress, AgentAddress> = new Map();

  constructor(visitSent: VisitSent | undefined) {
    this.#visitSent = visitSent;
  }

  /** Returns the addresses whose flows are no longer kept. */
  watch(state: AgentState): readonly IpAddress[] {
    const before = [...this.#addresses.keys()];
    const moving = state.addresses.filter(
      ({ egress, watchDrain }) =>
        egress.kind === "armed" || (hasSwitched(egress) && (watchDrain || egress.kind !== "relay")),
    );
    this.#addresses = new Map(moving.map((address) => [address.address, address]));
    return before.filter((address) => !this.#addresses.has(address));
  }

  has({ address, protocol, port }: FlowKey): boolean {
    const kept = protocol === "udp" ? this.#addresses.get(address) : undefined;
    return kept !== undefined && isSelected(kept.moving, protocol, port);
  }

  /** Visits the kept flows among the known ones, and those in the kernel's set. */
  async list(address: IpAddress, known: Iterable<Flow>, visit: (key: FlowKey) => void): Promise<void> {
    const egress = this.#addresses.get(address)?.egress;
    if (egress === undefined) return;
    const visitKept = (key: FlowKey) => this.has(key) && visit(key);
    await eachInSlices(known, ({ key }) => visitKept(key), { sliceMs: 4, itemsPerLook: 32 });
    if (hasSwitched(egress)) await this.#visitSent?.(egress.link, address, visitKept);
  }
}
