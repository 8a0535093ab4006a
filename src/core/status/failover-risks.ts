/** Says which death an address with standbys would not survive. */
import type { AddressView } from "../api/views.ts";
import type { SingleFailure } from "./single-failures.ts";
import { listed } from "./words.ts";

type Address = Pick<AddressView, "instance" | "standbys" | "edge"> & { readonly address: string };

/** A network that checks addresses may answer for a dead host, so its standbys can't rely on silence. */
export function needsLeader({ edge }: Pick<Address, "edge">): boolean {
  return edge?.name !== "lan" || edge.tunnel === true;
}

/** For an address that {@link needsLeader}. */
export function failoverRisks({ address, instance, standbys }: Address, failures: readonly SingleFailure[]): string[] {
  return failures.flatMap(({ host, has, instances = [] }) => {
    const why = `a failover needs a leader, and ${host} has ${listed(has)}. baton status names the remedy`;
    const holders = instances.filter((name) => name === instance || standbys?.includes(name));
    return holders.map((name) => `if ${name} dies while it holds ${address}, clients lose the address: ${why}`);
  });
}
