/** Chooses the ports and settings that `baton floating init` writes for an address. */
import { allPorts, type PortRange } from "../../../../src/core/flow/port-range.ts";
import { overlaps, type PortUse, updatePortList, withoutPorts } from "../../../../src/floating/ports/port-list.ts";
import type { Proposal } from "../../../../src/floating/ports/proposals.ts";
import type { FloatingAddress } from "../../../../src/host/dataplane/floating/layout.ts";
import type { PortOptions } from "../port-options.ts";

export interface InitPortOptions extends PortOptions {
  readonly include?: readonly PortRange[];
}

export interface InitChoice {
  /** The options with which `baton floating add` would write the same entry. */
  readonly options: PortOptions;
  readonly proposal: Proposal;
}

/** @param last what the last `baton floating init` has proposed; undefined if it has not set this address up */
export function chooseOptions(
  earlier: FloatingAddress,
  last: Proposal | undefined,
  uses: readonly PortUse[],
  given: InitPortOptions,
): InitChoice {
  const { ports, proposal } = chooseList(earlier, last, uses, given);
  const named = [...(given.ports ?? []), ...(given.include ?? [])].filter((range) => range !== allPorts);
  const except =
    given.except ??
    (earlier.except ?? [])
      .filter((range) => range !== allPorts)
      .flatMap((range) => (overlaps(range, named) ? withoutPorts([range], named) : range));
  // A configuration can't have an empty list of ports.
  const lists: PortOptions =
    ports.length > 0 ? { ports, except } : { ports: [allPorts], except: [...new Set([...except, allPorts])] };
  const keep = given.keep ?? earlier.keep ?? (last === undefined ? "planned" : "all");
  return { options: { ...given, ...lists, keep }, proposal };
}

function chooseList(
  earlier: FloatingAddress,
  last: Proposal | undefined,
  uses: readonly PortUse[],
  { ports: given, include = [], except }: InitPortOptions,
): { readonly ports: readonly PortRange[]; readonly proposal: Proposal } {
  if (except?.includes(allPorts)) return { ports: [], proposal: "fixed" };
  const hasNoList = earlier.ports === undefined && (last === undefined || earlier.except?.includes(allPorts));
  const listed = given ?? (hasNoList ? [] : (earlier.ports ?? [allPorts]));
  const ports = [...new Set([...listed, ...include])];
  // If the operator has left all ports out, a new --except ends that.
  const wasFixed = hasNoList ? last === "fixed" && except === undefined : last === "fixed" || last === undefined;
  if (given !== undefined || wasFixed) return { ports, proposal: "fixed" };
  const proposed = (typeof last === "object" ? last : []).filter((range) => !include.includes(range));
  const updated = updatePortList({ ports, proposed }, uses);
  return { ports: updated.ports, proposal: updated.proposed };
}
