/** Shows which ports `baton floating init` keeps. */
import type { JsonObject } from "../../../../src/core/api/json.ts";
import { covers, keptPorts, overlaps, type PortUse } from "../../../../src/floating/ports/port-list.ts";
import type { FloatingAddress } from "../../../../src/host/dataplane/floating/layout.ts";
import { table } from "../../render/table.ts";
import type { Line } from "../../render/text.ts";

interface PortRow extends PortUse {
  readonly kept: boolean;
}

export interface AddressPorts {
  readonly entry: FloatingAddress;
  readonly rows: readonly PortRow[];
}

export function describePorts(entry: FloatingAddress, uses: readonly PortUse[]): AddressPorts {
  const ports = keptPorts(entry);
  const rows = uses.map((use): PortRow => {
    // An unsafe range of outgoing ports may contain the port of a safe server.
    const kept = use.isSafe ? overlaps(use.port, ports) : covers(ports, use.port);
    return { ...use, kept, reason: kept === use.isSafe ? use.reason : "your choice" };
  });
  const unused = (entry.ports ?? [])
    .filter((range) => overlaps(range, ports) && !rows.some(({ port, kept }) => kept && overlaps(port, [range])))
    .map((port): PortRow => ({ port, program: "none", isSafe: false, kept: true, reason: "in the list" }));
  return { entry, rows: [...rows, ...unused] };
}

export function portsJson(addresses: readonly AddressPorts[]): JsonObject[] {
  return addresses.flatMap(({ entry: { address }, rows }) =>
    rows.map(({ port, program, kept, reason }) => ({ address, port, program, kept, reason })),
  );
}

/** Addresses with the same ports share a table. */
export function portLines(addresses: readonly AddressPorts[]): Line[] {
  const groups = Map.groupBy(addresses, ({ rows }) => JSON.stringify(rows));
  const tables = [...groups.values()].flatMap((group): Line[] => {
    const rows = group[0]?.rows ?? [];
    if (rows.length === 0)
      return [[], [`Nothing listens at ${namesOf(group)}. Start your servers, and repeat this command.`]];
    const cells = rows.map(({ port, program, kept, reason }) => [port, program, kept ? "yes" : "no", reason]);
    return [[], [`Ports of ${namesOf(group)}:`], ...table(["PORT", "PROGRAM", "KEPT", "WHY"], cells)];
  });
  return [...tables, [], ...consequences(addresses).map((text) => [text])];
}

function consequences(addresses: readonly AddressPorts[]): string[] {
  const texts: string[] = [];
  const withoutAny = addresses.filter(({ entry }) => keptPorts(entry).length === 0);
  if (withoutAny.length > 0)
    texts.push(`No port of ${namesOf(withoutAny)} is kept. A drain still hands the address over.`);
  if (withoutAny.length < addresses.length)
    texts.push(
      addresses.every(({ entry }) => entry.keep === "planned")
        ? "baton keeps connections only in a drain. A failover is as without baton."
        : "baton keeps connections in every move, also in a failover.",
      "During a drain, old and new clients talk to different servers.",
    );
  const leftOut = addresses.flatMap(({ rows }) => rows).find(({ kept, isHousekeeping }) => !kept && !isHousekeeping);
  if (leftOut !== undefined)
    texts.push(
      "Connections of a port that is not kept break in a move, as without baton.",
      `If both hosts may serve such a port at once, repeat the command on each with an option like  --include ${leftOut.port}`,
    );
  return texts;
}

function namesOf(addresses: readonly AddressPorts[]): string {
  return addresses.map(({ entry }) => entry.address).join(", ");
}
