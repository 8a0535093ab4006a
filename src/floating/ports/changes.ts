/** How the ports of a drain differ from the configured ones. A drain chooses as a repeated `baton floating init` would. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";
import { allPorts, type PortRange } from "../../core/flow/port-range.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { covers, keptPorts, overlaps, type PortUse, updatePortList, withoutPorts } from "./port-list.ts";
import type { Proposal } from "./proposals.ts";

export interface PortChange {
  readonly address: IpAddress;
  /** One port, or the range of the host's outgoing connections. */
  readonly port: PortRange;
  /** False: the drain leaves the port out. */
  readonly keeps: boolean;
}

export interface AppliedChange extends PortChange {
  /** The configured lists. The change ends when the operator edits them. */
  readonly basis: string;
}

/** An address as the configuration has it, and which of its ports baton has chosen. */
export interface Choice {
  readonly entry: FloatingAddress;
  readonly proposal: Proposal | undefined;
}

export const basisOf = ({ ports, except }: FloatingAddress): string => `${ports ?? ""} except ${except ?? ""}`;

/** A list without any of the proposed entries is the operator's. An edit of the file does not change the proposal. */
function proposedOf({ entry: { ports = [] }, proposal }: Choice): readonly PortRange[] | undefined {
  if (typeof proposal !== "object") return undefined;
  return proposal.length === 0 || proposal.some((range) => ports.includes(range)) ? proposal : undefined;
}

export const isChosenByBaton = (choice: Choice): boolean => proposedOf(choice) !== undefined;

/** A configuration can't have an empty list of ports. It leaves all ports out instead. */
export function listsOf({ ports, except = [] }: FloatingAddress): Record<"ports" | "except", readonly PortRange[]> {
  if (ports !== undefined || !except.includes(allPorts)) return { ports: ports ?? [allPorts], except };
  return { ports: [], except: except.filter((range) => range !== allPorts) };
}

function keptWith(choice: Choice, uses: readonly PortUse[]): PortRange[] {
  const proposed = proposedOf(choice);
  if (proposed === undefined) return keptPorts(choice.entry);
  const { ports, except } = listsOf(choice.entry);
  return withoutPorts(updatePortList({ ports, proposed }, uses).ports, except);
}

/** @param applied the entry with the changes that are in force */
export function findChanges(
  choice: Choice,
  uses: readonly PortUse[],
  applied: FloatingAddress = choice.entry,
): (PortChange & PortUse)[] {
  if (!isChosenByBaton(choice)) return [];
  const next = keptWith(choice, uses);
  const earlier = [choice.entry, applied].map(keptPorts);
  const isChanged = ({ port, isSafe, isOutgoing, isUnidentified }: PortUse): boolean => {
    if (port.includes("-") && !(isOutgoing && isSafe)) return false;
    if (isSafe) return covers(next, port) && !earlier.every((ports) => covers(ports, port));
    // The program may be the safe one that `baton floating init` has seen.
    return !isUnidentified && !overlaps(port, next) && earlier.some((ports) => overlaps(port, ports));
  };
  return uses.filter(isChanged).map((use) => ({ ...use, address: choice.entry.address, keeps: use.isSafe }));
}

/** Whether this host may keep a port at which a peer has found a safe program. */
export function mayKeep(choice: Choice, port: PortRange, uses: readonly PortUse[]): boolean {
  const found: PortUse = { port, program: "", isSafe: true, reason: "" };
  return covers(keptPorts(choice.entry), port) || covers(keptWith(choice, [...uses, found]), port);
}

/** The uses about whose ports the operator has not said that they are left out. */
export function withoutDeclined(choice: Choice, uses: readonly PortUse[]): PortUse[] {
  const proposed = proposedOf(choice);
  if (proposed === undefined) return [];
  const { ports, except } = listsOf(choice.entry);
  const declined = [...except, ...withoutPorts(proposed, ports)];
  return uses.filter(
    ({ port, isOutgoing, isHousekeeping }) => !isOutgoing && !isHousekeeping && !covers(declined, port),
  );
}

export function withChanges(entry: FloatingAddress, changes: readonly AppliedChange[]): FloatingAddress {
  const own = changes.filter(({ address, basis }) => address === entry.address && basis === basisOf(entry));
  const those = (keeps: boolean): PortRange[] => own.flatMap((change) => (change.keeps === keeps ? change.port : []));
  const lists = listsOf(entry);
  const ports = [...lists.ports, ...those(true)];
  return own.length === 0 || ports.length === 0
    ? entry
    : { ...entry, ports, except: [...lists.except, ...those(false)] };
}
