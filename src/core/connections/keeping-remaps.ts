/** Remembers for each address the last remap that has kept this instance's connections. */
import type { IpAddress } from "../flow/address.ts";
import { isSelected, type PortSelection } from "../flow/port.ts";
import type { AgentAddress } from "../node/state.ts";
import type { Connection } from "./connection-id.ts";

interface Drain {
  readonly remap: string;
  readonly ports: PortSelection | undefined;
  readonly fromMs: number;
  toMs: number;
}

/** Time for which a drain is remembered after its address has left this instance. */
const afterDrainMs = 60_000;

export class KeepingRemaps {
  readonly #drains = new Map<IpAddress, Drain>();

  watch(addresses: readonly Pick<AgentAddress, "address" | "keptBy" | "moving">[], nowMs: number): void {
    for (const [address, drain] of this.#drains) {
      const now = addresses.find((each) => each.address === address);
      drain.toMs = now?.keptBy === drain.remap ? Number.POSITIVE_INFINITY : Math.min(drain.toMs, nowMs);
      if (now === undefined && nowMs - drain.toMs > afterDrainMs) this.#drains.delete(address);
    }
    for (const { address, keptBy: remap, moving: ports } of addresses)
      if (remap !== undefined && this.#drains.get(address)?.remap !== remap)
        this.#drains.set(address, { remap, ports, fromMs: nowMs, toMs: Number.POSITIVE_INFINITY });
  }

  of({ key, openedAtMs }: Connection, closedAtMs: number): string | undefined {
    const drain = this.#drains.get(key.address);
    if (drain === undefined || closedAtMs < drain.fromMs || openedAtMs > drain.toMs) return undefined;
    return isSelected(drain.ports, key.protocol, key.port) ? drain.remap : undefined;
  }
}
