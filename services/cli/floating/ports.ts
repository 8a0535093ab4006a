/** Applies `--ports`, `--except`, `--affinity` and `--keep` of `baton floating add` to an address's entry. */
import { allPorts, type PortRange } from "../../../src/core/flow/port-range.ts";
import { databaseWarnings } from "../../../src/floating/databases.ts";
import type { DatabaseSearch } from "../../../src/host/databases/search.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import type { PortOptions } from "./port-options.ts";

export interface PortChoice {
  readonly entry: FloatingAddress;
  /** Why ports were left out. */
  readonly notes: readonly string[];
}

/** Options that are not given keep their values. The ports of databases are left out unless `ports` names them. */
export function choosePorts(earlier: FloatingAddress, given: PortOptions, search: DatabaseSearch): PortChoice {
  const { ports: oldPorts = [allPorts], except: oldExcept = [], affinity: oldAffinity, keep, ...rest } = earlier;
  const isNamed = (range: PortRange) => given.ports?.some((named) => range === named || range.endsWith(`/${named}`));
  // `baton floating init` leaves all ports out if it finds no safe one. A new list of ports ends that.
  const stays = (range: PortRange) => !isNamed(range) && !(range === allPorts && given.ports !== undefined);
  const { ports = oldPorts, except = oldExcept.filter(stays), affinity = oldAffinity } = given;
  const databases = databaseWarnings(search, [{ ...rest, ports, except }]);
  const leftOut = [...except, ...databases.map(({ port }): PortRange => `tcp/${port}`)];
  return {
    entry: {
      ...rest,
      ...(ports.join() !== allPorts && { ports }),
      ...(leftOut.length > 0 && { except: leftOut }),
      ...(affinity === "client" && { affinity }),
      ...((given.keep ?? keep) === "planned" && { keep: "planned" }),
    },
    notes: databases.flatMap(({ server, port }) => [
      `Left out tcp/${port}, because ${server} listens there. Clients that stay at an old primary would lose their writes.`,
      `To keep those connections anyway, name the port: --ports ${portsText([...ports, `tcp/${port}`])}`,
    ]),
  };
}

/** The options that give a peer the same settings, and unset there what was unset here. */
export function portArguments({ ports, except, affinity, keep }: FloatingAddress, given: PortOptions): string[] {
  return [
    ...(ports || given.ports ? [`--ports ${portsText(ports ?? [allPorts])}`] : []),
    ...(except || given.except ? [`--except ${except?.join(",") ?? "none"}`] : []),
    ...(affinity || given.affinity ? [`--affinity ${affinity ?? "none"}`] : []),
    ...(keep || given.keep ? [`--keep ${keep ?? "all"}`] : []),
  ];
}

export function givenPortArguments({ ports, except, affinity, keep }: PortOptions): string[] {
  return [
    ...(ports ? [`--ports ${portsText(ports)}`] : []),
    ...(except ? [`--except ${except.join(",") || "none"}`] : []),
    ...(affinity ? [`--affinity ${affinity}`] : []),
    ...(keep ? [`--keep ${keep}`] : []),
  ];
}

function portsText(ports: readonly PortRange[]): string {
  return ports.map((range) => (range === allPorts ? "all" : range)).join(",");
}
