/**
 * What a provider has said about the instances' private addresses: which have a public address, and which ports its firewall
 * does not track. The answer may be old, so it only guides choices and warnings. The driver's `move` has the last word.
 */
import type { IpAddress } from "../../flow/address.ts";
import type { Inventory, NodeRecord } from "../../inventory/inventory.ts";
import type { Surveyed } from "./driver-contract.ts";

/** By private address. */
export type Survey = ReadonlyMap<IpAddress, Surveyed>;

export function surveyOf(entries: readonly Surveyed[] = []): Survey {
  return new Map(entries.map((entry) => [entry.private, entry]));
}

/** The public address that `own` would lose to an address of baton. */
export function otherPublicAt(
  own: IpAddress,
  survey: Survey,
  { addresses }: Pick<Inventory, "addresses">,
): IpAddress | undefined {
  const found = survey.get(own)?.public;
  return found === undefined || addresses.has(found) ? undefined : found;
}

/** A private address with another public address is chosen only if no other one is free, and one that may lose it comes first. */
export function vacantFirst(node: NodeRecord, survey: Survey, inventory: Pick<Inventory, "addresses">): NodeRecord {
  const vacant = node.privateAddresses.filter((own) => otherPublicAt(own, survey, inventory) === undefined);
  const replaceable = node.privateAddresses.filter((own) => survey.get(own)?.replaceable);
  return { ...node, privateAddresses: [...new Set([...vacant, ...replaceable, ...node.privateAddresses])] };
}

/** The private addresses of the same machine that have no public one. */
export function vacantBeside(own: IpAddress, survey: Survey): IpAddress[] {
  const machine = survey.get(own)?.machine;
  return [...survey.values()].flatMap((each) => (each.machine === machine && !each.public ? each.private : []));
}

/** Why an address can't go to `own`, and the remedy. */
export function occupiedText(instance: string, own: IpAddress, survey: Survey): string {
  const [vacant] = vacantBeside(own, survey);
  const remedy =
    vacant === undefined
      ? `assign ${instance} a secondary private address, add it to the interface, and list it in privateAddresses of its agent`
      : `the secondary address ${vacant} has none, and baton uses it if it is on the interface of ${instance} and in privateAddresses of its agent`;
  const setting = survey.get(own)?.replaceableWith;
  const consent =
    setting === undefined ? "" : `. To give that public address up, add ${setting} to the edge's environment`;
  return `${own} of ${instance} has the public address ${survey.get(own)?.public}, and would lose it: ${remedy}${consent}`;
}

/** What a move to `own` does about the other public address there. */
export function occupiedRemark(instance: string, own: IpAddress, survey: Survey): string {
  const entry = survey.get(own);
  return entry?.replaceable
    ? `${instance} will lose its public address ${entry.public}, as the driver's settings allow`
    : `the driver will refuse the move, because ${occupiedText(instance, own, survey)}`;
}

/** False also if the provider has not said. */
export function isUntracked(own: IpAddress, [from, to]: readonly [number, number], survey: Survey): boolean {
  return survey.get(own)?.untracked?.some(([first, last]) => first <= from && to <= last) === true;
}
