/** Keeps an address's list of ports up to date with the host's servers, without undoing the operator's changes. Pure. */
import { allPorts, complementOf, formatInterval, intervalsOf, type PortRange } from "../../core/flow/port-range.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { Judgement } from "./programs.ts";

export interface PortUse extends Judgement {
  readonly port: PortRange;
  readonly program: string;
  /** These are the source ports of the host's own connections. Nothing listens there. */
  readonly isOutgoing?: boolean;
  /** The socket serves the host itself, as that of a DHCP client does. */
  readonly isHousekeeping?: boolean;
  /** The port is unsafe only because baton can't see which program serves it. */
  readonly isUnidentified?: boolean;
}

export interface PortList {
  readonly ports: readonly PortRange[];
  /**
   * The ports that baton has chosen. The operator has added the other `ports`, and has removed the proposed ports that `ports`
   * lacks.
   */
  readonly proposed: readonly PortRange[];
}

/** Adds the ports of new safe servers, and removes proposed ports that are no longer safe. A stopped server keeps its port. */
export function updatePortList({ ports, proposed }: PortList, uses: readonly PortUse[]): PortList {
  const added = ports.filter((range) => !proposed.includes(range));
  const removed = withoutPorts(proposed, ports);
  const safe = uses.filter(({ isSafe }) => isSafe).map(({ port }) => port);
  const unsafe = uses.filter(({ isSafe, isOutgoing }) => !isSafe && !isOutgoing).map(({ port }) => port);
  const own = withoutPorts([...proposed, ...safe], [...unsafe, ...removed, ...added]);
  return { ports: [...own, ...added], proposed: [...own, ...removed] };
}

/** The result is sorted, and joins neighbouring ports into ranges. */
export function withoutPorts(ranges: readonly PortRange[], others: readonly PortRange[]): PortRange[] {
  return (["tcp", "udp"] as const).flatMap((protocol) => {
    const absent = [...complementOf(intervalsOf(ranges, protocol)), ...intervalsOf(others, protocol)];
    return complementOf(absent).map((interval): PortRange => `${protocol}/${formatInterval(interval)}`);
  });
}

export function overlaps(range: PortRange, others: readonly PortRange[]): boolean {
  return withoutPorts([range], withoutPorts([range], others)).length > 0;
}

export function covers(ranges: readonly PortRange[], range: PortRange): boolean {
  return withoutPorts([range], ranges).length === 0;
}

export function keptPorts({ ports = [allPorts], except = [] }: FloatingAddress): PortRange[] {
  return withoutPorts(ports, except);
}
