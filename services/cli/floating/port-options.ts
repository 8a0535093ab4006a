/** The options of `baton floating add` that say which connections stay at the old host. */
import { InvalidArgumentError, Option } from "commander";
import { allPorts, type PortRange, parsePortRange, portRangeForms } from "../../../src/core/flow/port-range.ts";
import { choice } from "../policy-options.ts";

export interface PortOptions {
  readonly ports?: readonly PortRange[];
  readonly except?: readonly PortRange[];
  readonly affinity?: "client" | "none";
  readonly keep?: "all" | "planned";
}

/** What the help names as a command's defaults. */
export type PortDefaults = Readonly<Record<"ports" | "keep", string>>;

export function includeOption(): Option {
  return new Option("--include <ports>", "also keep these ports, like tcp/1883").argParser(
    rangesArgument("all", [allPorts]),
  );
}

export function portOptions(defaults: PortDefaults): Option[] {
  return [
    new Option(
      "--ports <ports>",
      `keep only these ports, like 443,udp/5000-5100 (default: ${defaults.ports})`,
    ).argParser(rangesArgument("all", [allPorts])),
    new Option("--except <ports>", "leave out these ports, or none (default: the ports of databases)").argParser(
      rangesArgument("none", []),
    ),
    choice("--affinity <kind>", "a client's new connections join its old ones (client), or not (none, the default)", [
      "client",
      "none",
    ]),
    choice("--keep <moves>", `keep connections in all moves, or only in planned drains (default: ${defaults.keep})`, [
      "all",
      "planned",
    ]),
  ];
}

export const ignorePortsOption = (): Option =>
  new Option(
    "--ignore-ports <ports>",
    "drain although a peer does not listen at these, like tcp/9100, or all",
  ).argParser(rangesArgument("all", [allPorts]));

function rangesArgument(word: string, meaning: readonly PortRange[]) {
  const read = (text: string): PortRange | readonly PortRange[] => {
    const range = text.trim() === word ? meaning : parsePortRange(text);
    if (range === undefined) throw new InvalidArgumentError(`"${text}" is neither ${word} nor ${portRangeForms}.`);
    return range;
  };
  return (text: string, earlier: readonly PortRange[] = []): readonly PortRange[] => [
    ...new Set([...earlier, ...text.split(",").flatMap(read)]),
  ];
}
