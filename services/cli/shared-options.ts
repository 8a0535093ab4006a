/** Options that commands of pairs and of clusters share. Each has the same names and values everywhere. */
import { InvalidArgumentError, Option } from "commander";
import { type Prefix, parsePrefix } from "../../src/core/flow/address.ts";
import { type Port, portsPerAddressMax, sortedPorts } from "../../src/core/flow/port.ts";
import { type PortRange, parsePortWord, portsIn, portWordForms } from "../../src/core/flow/port-range.ts";
import { listOf } from "./repeated-options.ts";

export function yesOption(): Option {
  return new Option("-y, --yes", "do not ask for confirmation");
}

const deadlineActions = ["cut", "wait", "keep", "fail"] as const;
export type DeadlineAction = (typeof deadlineActions)[number];

export function onDeadlineOption(byDefault: DeadlineAction): Option {
  const what =
    "at the deadline, reset the remaining connections (cut), go on waiting (wait), wait and allow `baton remaps release` " +
    `in a cluster (keep), or exit with 1 and reset nothing (fail) (default: ${byDefault})`;
  return new Option("--on-deadline <what>", what).choices(deadlineActions);
}

export function clientOption(): Option {
  const what = "only connections of these clients or networks";
  return new Option("--peer, --client <addresses>", what).argParser(listOf(clientArgument));
}

export function clientArgument(text: string): Prefix {
  const prefix = parsePrefix(text.replace(/^\[(.*)\]$/, "$1"));
  if (prefix !== undefined) return prefix;
  throw new InvalidArgumentError("Expected an IP address without a port, or a network like 198.51.100.0/24.");
}

/** Both spellings work. The key says under which name the parser stores the value. */
export const portFlags = { port: "--ports, --port <ports>", ports: "--port, --ports <ports>" } as const;

export function portArgument(text: string): PortRange {
  const range = parsePortWord(text);
  if (range === undefined) throw new InvalidArgumentError(`Expected ${portWordForms}.`);
  return range;
}

export function portRangesOption(flags: string, what: string): Option {
  return new Option(flags, what).argParser(listOf(portArgument));
}

/** For remaps, which store each port of a range by itself. */
export function singlePortsOption(what: string): Option {
  return new Option(portFlags.port, `${what}, like 443, tcp/443 or udp/5000-5009`).argParser(
    (text, earlier: readonly Port[] = []) =>
      sortedPorts([...earlier, ...listOf(portArgument)(text).flatMap(fewPortsIn)]),
  );
}

function fewPortsIn(range: PortRange): readonly Port[] {
  const ports = portsIn(range);
  if (ports.length <= portsPerAddressMax) return ports;
  throw new InvalidArgumentError(
    `Expected at most ${portsPerAddressMax} ports, where TCP and UDP count separately. For all ports, leave the option out.`,
  );
}
