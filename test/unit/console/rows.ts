/** Rows of the console's tables for tests. */
import {
  type AddressRow,
  emptySnapshot,
  type InstanceRow,
  plain,
  type RemapRow,
  type Tables,
} from "../../../services/console/model/tables.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";

export function instance(name: string, more: Partial<InstanceRow> = {}): InstanceRow {
  return { name, connected: true, version: "1", privateAddresses: [], ...more };
}

export function address(text: string, holder: string, more: Partial<AddressRow> = {}): AddressRow {
  return { address: text, instance: holder, private: "10.0.0.1", generation: 1, ...more };
}

/** Drains 203.0.113.10 from vm-a to vm-b since the time 1,000. */
export function remap(more: Partial<RemapRow> = {}): RemapRow {
  return {
    ...{ id: "r1", address: "203.0.113.10", generation: 2, requestedBy: "test", policy: plain(defaultPolicy) },
    ...{ source: "vm-a", sourcePrivate: "10.0.0.1", target: "vm-b", targetPrivate: "10.0.0.2" },
    phase: "draining",
    phaseAtMs: { preparing: 0, arming: 10, switching: 20, draining: 1_000 },
    flows: { atSwitch: 100, remaining: 60, closed: 40, superseded: 0, cut: 0, lost: 0, newAtTarget: 30 },
    followed: { packets: 10, bytes: 1_000 },
    waitingFor: [],
    ...more,
  };
}

export function tablesOf(
  instances: readonly InstanceRow[],
  addresses: readonly AddressRow[],
  remaps: readonly RemapRow[] = [],
): Tables {
  return {
    ...emptySnapshot.tables,
    instances: new Map(instances.map((row) => [row.name, row])),
    addresses: new Map(addresses.map((row) => [row.address, row])),
    remaps: new Map(remaps.map((row) => [row.id, row])),
  };
}
