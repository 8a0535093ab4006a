/** The options of `baton floating add` that say which connections stay at the old host. */
import { Option } from "commander";
import type { PortRange } from "../../../src/core/flow/port-range.ts";
import { choice } from "../policy-options.ts";
import { listOf } from "../repeated-options.ts";
import { portArgument, portFlags, portRangesOption } from "../shared-options.ts";

export interface PortOptions {
  readonly ports?: readonly PortRange[];
  readonly except?: readonly PortRange[];
  readonly affinity?: "client" | "none";
  readonly keep?: "all" | "planned";
}

/** What the help names as a command's defaults. */
export type PortDefaults = Readonly<Record<"ports" | "keep", string>>;

export function includeOption(): Option {
  return portRangesOption("--include <ports>", "also keep these ports, like tcp/1883");
}

export function portOptions(defaults: PortDefaults): Option[] {
  return [
    portRangesOption(portFlags.ports, `keep only these ports, like 443,udp/5000-5100 (default: ${defaults.ports})`),
    new Option("--except <ports>", "leave out these ports, or none (default: the ports of databases)").argParser(
      exceptArgument,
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

function exceptArgument(text: string, earlier?: readonly PortRange[]): readonly PortRange[] {
  const parse = listOf((word) => (word === "none" ? undefined : portArgument(word)));
  return parse(text, earlier).filter((range) => range !== undefined);
}
