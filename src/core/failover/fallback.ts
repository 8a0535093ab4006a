/** An instance that takes an address back from a failed holder without being named as a standby. */
import type { Check } from "../api/check.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import { type AddressRemaps, relayOf } from "../remap/address-remaps.ts";
import { isShared } from "../remap/bypass.ts";
import { fitnessAt, portsServedByHolder } from "../remap/serving.ts";
import { lackOf, type World } from "../remap/world.ts";

export interface Fallback extends InstanceAddress {
  /** `share`: the source of a share, which serves new connections anyway. */
  readonly kind: "share" | "relay";
}

/** A relay's server may have been stopped, so the address's checks or the relay's listeners must show that it runs. */
export function fallbackOf(remaps: AddressRemaps, checks: readonly Check[], world: World): Fallback | undefined {
  const record = remaps.flipped[0]?.record;
  if (record === undefined || record.policy.ports !== undefined) return undefined;
  const relay = relayOf(remaps);
  const watching = [record.target, relay?.instance ?? record.source, ...world.gateways.keys()];
  if (lackOf("failover", watching, world).length > 0) return undefined;
  if (isShared(record)) return { kind: "share", instance: record.source, private: record.sourcePrivate };
  if (relay === undefined || (checks.length === 0 && !servesAllPorts(relay, remaps, world))) return undefined;
  return { kind: "relay", instance: relay.instance, private: relay.private };
}

/** Nobody has named the relay as a standby, so a port with an unknown verdict counts against it. */
function servesAllPorts(relay: InstanceAddress, remaps: AddressRemaps, world: World): boolean {
  const ports = portsServedByHolder(remaps, world);
  const { lacking, unknown } = fitnessAt(relay, remaps, ports, world);
  return ports.length > 0 && lacking.length + unknown.length === 0;
}
