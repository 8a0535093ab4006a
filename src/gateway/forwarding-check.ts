/** Checks that packets from the clients leave this gateway, and names the firewall that drops them. */

import type { Prefix } from "../core/flow/address.ts";
import { HeldPackets } from "../host/dataplane/diagnosis/held-packets.ts";
import { firewallText } from "../host/dataplane/diagnosis/host-conflicts.ts";
import type { GatewayDevices } from "../host/dataplane/gateway/gateway-ruleset.ts";
import type { Nftables } from "../host/kernel/nftables/nftables.ts";
import type { Logger } from "../runtime/log.ts";
import type { KernelTable } from "./kernel-table.ts";

export interface ForwardingCheckParts {
  readonly table: Pick<KernelTable, "counters">;
  readonly nftables: Pick<Nftables, "list">;
  readonly devices: GatewayDevices;
  fabric(): readonly Prefix[];
  readonly log: Logger;
}

export class ForwardingCheck {
  readonly #parts: ForwardingCheckParts;
  readonly #held = new HeldPackets();
  #fault: string | undefined;

  constructor(parts: ForwardingCheckParts) {
    this.#parts = parts;
  }

  /** Why the gateway is not ready; empty if packets pass, or if there were none yet. */
  notReady(): readonly string[] {
    return this.#fault === undefined ? [] : [this.#fault];
  }

  check(): void {
    const { table, log } = this.#parts;
    const { translated_in: entered, forwarded_in: left } = table.counters();
    // Rules of an earlier version lack a counter.
    if (entered === undefined || left === undefined) return;
    const areHeld = this.#held.areHeld({ entered: BigInt(entered), left: BigInt(left) });
    if (areHeld === (this.#fault !== undefined)) return;
    this.#fault = areHeld ? this.#cause() : undefined;
    if (this.#fault === undefined) log.info("this host no longer drops packets from clients");
    else log.error(this.#fault);
  }

  #cause(): string {
    const { nftables, devices } = this.#parts;
    const listing = nftables.list("list chains");
    const between = [devices.publicDevice, devices.fabricDevice] as const;
    return firewallText("packets from clients", listing.ok ? listing.objects : [], {
      kind: "between",
      devices: between,
      fabric: this.#parts.fabric(),
    });
  }
}
