/**
 * The parts of an address: ports with a mapping of their own, and the rest. Where a function takes `ports`, undefined
 * stands for the rest.
 */
import { comparePorts, type Port } from "../flow/port.ts";
import type { AddressRecord, Holder, InstanceAddress } from "./inventory.ts";

export function placeOfPort(record: AddressRecord, port: Port | undefined): InstanceAddress {
  const { instance, private: own } = record.ports?.find((mapping) => mapping.port === port) ?? record;
  return { instance, private: own };
}

/** Where the parts are mapped that stay when `ports` move. */
export function stayingPlaces(record: AddressRecord, ports: readonly Port[] | undefined): readonly InstanceAddress[] {
  const mappings = record.ports ?? [];
  return ports === undefined ? mappings : [record, ...mappings.filter(({ port }) => !ports.includes(port))];
}

/** The record after a move. Ports that move to the instance with the rest of the address become a part of the rest. */
export function afterMove(record: AddressRecord, ports: readonly Port[] | undefined, to: Holder): AddressRecord {
  const { instance, private: own, generation } = to;
  if (ports === undefined) return { ...record, instance, private: own, generation };
  const { ports: before = [], ...rest } = record;
  const moved = instance === record.instance ? [] : ports.map((port) => ({ port, instance, private: own }));
  const all = [...before.filter(({ port }) => !ports.includes(port)), ...moved];
  return { ...rest, generation, ...(all.length > 0 && { ports: all.sort((a, b) => comparePorts(a.port, b.port)) }) };
}
