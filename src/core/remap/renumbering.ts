/**
 * Follows an instance that has got another private address.
 *
 * If the hosts have a public address themselves, its connections don't use the private one, which is only the end of
 * channels and echo requests. So the instance's present address takes the place of the recorded one. The result follows
 * from the stored nodes, and needs no record of its own.
 *
 * Gateways and some providers translate to the private address. That mapping changes only by a remap.
 */
import { familyOf, type IpAddress } from "../flow/address.ts";
import type { AddressRecord, Inventory } from "../inventory/inventory.ts";
import type { NodeHello } from "../node/status.ts";
import { type AddressRemaps, placementOf } from "./address-remaps.ts";
import { deviceOf } from "./channel.ts";
import type { RemapRecord } from "./record.ts";

type Nodes = Inventory["nodes"];

/** Returns the same object if nothing changes. */
export function renumberedAddress(record: AddressRecord, nodes: Nodes): AddressRecord {
  if (record.edge?.onHost !== true) return record;
  const own = presentPrivate(record.instance, record.private, nodes);
  return own === record.private ? record : { ...record, private: own };
}

/** Returns the same object if nothing changes. */
export function renumberedRemap(record: RemapRecord, nodes: Nodes): RemapRecord {
  if (record.edge?.onHost !== true) return record;
  const sourcePrivate = presentPrivate(record.source, record.sourcePrivate, nodes);
  const targetPrivate = presentPrivate(record.target, record.targetPrivate, nodes);
  const owners = record.owners.map((link) => {
    const ownerPrivate = presentPrivate(link.owner, link.ownerPrivate, nodes);
    return ownerPrivate === link.ownerPrivate ? link : { ...link, ownerPrivate };
  });
  const isSame =
    sourcePrivate === record.sourcePrivate &&
    targetPrivate === record.targetPrivate &&
    owners.every((link, index) => link === record.owners[index]);
  return isSame ? record : { ...record, sourcePrivate, targetPrivate, owners };
}

/** Says that an address is mapped to a private address which the instance has given up. Empty if it is not. */
export function strandedTexts(hello: NodeHello, remaps: AddressRemaps): readonly string[] {
  const placed = placementOf(remaps);
  const { address, edge } = placed;
  const lost = [placed, ...(placed.ports ?? [])].find(
    ({ instance, private: own }) =>
      instance === hello.name && !hello.privateAddresses.includes(own) && !deviceOf({ hello, private: own }),
  );
  if (lost === undefined) return [];
  const why =
    edge?.onHost === true
      ? `the host has no other private IPv${familyOf(address)} address`
      : "a translated address can't follow to another one with its connections";
  return [
    `${address} is mapped to ${lost.private}, which its host no longer has, and ${why}: give the host ${lost.private} again, or run baton remap ${address} --to INSTANCE --no-follow`,
  ];
}

function presentPrivate(instance: string, recorded: IpAddress, nodes: Nodes): IpAddress {
  const { privateAddresses = [], host } = nodes.get(instance) ?? {};
  if (privateAddresses.includes(recorded)) return recorded;
  const present = privateAddresses.filter((own) => host?.addresses.includes(own));
  return present.find((own) => familyOf(own) === familyOf(recorded)) ?? recorded;
}
