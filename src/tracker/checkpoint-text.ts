/**
 * JSON form of the parts of a checkpoint that are small and whose format may change: senders, and places of addresses.
 * Sequences are strings. An unknown format makes decoding throw any error. Pure.
 */
import { type IpAddress, parseIpAddress } from "../core/flow/address.ts";
import type { AddressPlace } from "../core/flow/layout.ts";
import { RecordFault } from "./record.ts";
import type { Sender } from "./sender.ts";

/** The type of T after a round trip through JSON. */
type Stored<T> = T extends bigint | IpAddress ? string : T extends object ? { [Key in keyof T]: Stored<T[Key]> } : T;

/** Checkpoints call the replaced boots `retired`. */
type CheckpointSender = Omit<Sender, "replaced"> & { readonly retired: readonly string[] };

export function encodeSender({ instance, boots, replaced, ...rest }: Sender): string {
  const sender: CheckpointSender = { instance, boots, retired: replaced, ...rest };
  return JSON.stringify(sender, (_, value: unknown) => (typeof value === "bigint" ? value.toString() : value));
}

export function decodeSenders(text: Buffer): Sender[] {
  return parse<CheckpointSender>(text).map(({ instance, boots, retired, broken, snapshot, forwards }) => {
    const sender: Sender = {
      instance,
      boots: boots.map(({ boot, sequence }) => ({ boot, sequence: BigInt(sequence) })),
      replaced: [...retired],
      broken,
    };
    if (snapshot !== undefined) sender.snapshot = readSnapshot(snapshot);
    if (forwards !== undefined)
      sender.forwards = forwards.map(({ address, owner }) => ({ address: readAddress(address), owner }));
    return sender;
  });
}

export function encodePlace(place: AddressPlace): string {
  return JSON.stringify(place);
}

export function decodePlaces(text: Buffer): AddressPlace[] {
  return parse<AddressPlace>(text).map(readPlace);
}

function parse<T>(text: Buffer): Stored<T>[] {
  return JSON.parse(text.toString()) as Stored<T>[];
}

function readSnapshot(stored: Stored<NonNullable<Sender["snapshot"]>>): NonNullable<Sender["snapshot"]> {
  const { id, boot, begunAt, addresses, places, flows } = stored;
  return {
    id: BigInt(id),
    boot,
    begunAt: BigInt(begunAt),
    addresses: addresses.map(readAddress),
    places: places.map(readPlace),
    flows,
  };
}

function readPlace({ address, ...place }: Stored<AddressPlace>): AddressPlace {
  return { address: readAddress(address), ...place };
}

function readAddress(text: string): IpAddress {
  const address = parseIpAddress(text);
  if (address === undefined) throw new RecordFault(`invalid address ${text}`);
  return address;
}
