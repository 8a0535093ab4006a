/** Reads the policy that a program gives to a remap, by the table in src/core/api/policy.ts. */
import type { Wire } from "../../../core/api/option.ts";
import { optionEntries, type RemapPolicy } from "../../../core/api/policy.ts";
import type { UdpPolicy } from "../../../core/api/udp-policy.ts";
import { type Port, portsPerAddressMax } from "../../../core/flow/port.ts";
import { type PortRange, parsePortWord, portsIn, portWordForms } from "../../../core/flow/port-range.ts";
import { FieldFault } from "../codec/fields.ts";
import {
  count,
  duration,
  fields,
  flag,
  guardedFields,
  listOf,
  oneOf,
  optional,
  type Reader,
  type Readers,
  refuse,
  required,
  text,
} from "./values.ts";

export const portRanges: Reader<PortRange[] | undefined> = listOf(
  (field, value) => parsePortWord(text(field, value) ?? "") ?? refuse(field, portWordForms, value),
);

/** For remaps, which store each port of a range by itself. */
export const singlePorts: Reader<Port[] | undefined> = (field, value) => {
  const ranges = portRanges(field, value);
  if (ranges === undefined) return undefined;
  const ports = new Set<Port>();
  for (const range of ranges) {
    for (const port of portsIn(range)) ports.add(port);
    if (ports.size > portsPerAddressMax)
      throw new FieldFault(field, `at most ${portsPerAddressMax} ports, where TCP and UDP count separately`, "more");
  }
  return [...ports];
};

/** A text is one check, because the path of a request may have a comma. */
export const checks: Reader<string[] | undefined> = listOf(text, (one) => [one]);

/** The coordinator has the default of such a flag, so `null` does not mean false. */
export const policyFlag: Reader<boolean | undefined> = (field, value) => flag(field, value ?? undefined);

const udp = fields<UdpPolicy>({
  flows: (field, value) => oneOf(["follow", "move"])(field, value) ?? "follow",
  idleMs: required(duration),
  exceptPorts: required(listOf(count)),
});

const byKind = { duration, integer: count, flag: policyFlag, udp: optional(udp), ports: singlePorts, checks };

function readerOf(wire: Wire): Reader<unknown> {
  if (wire.kind !== "enum") return byKind[wire.kind];
  return (field, value) => (value === wire.absent ? undefined : oneOf(wire.words)(field, value));
}

/** What `deadlineMs`, `deadline_ms` and `deadline` have in common. */
function stemOf(name: string): string {
  return name
    .toLowerCase()
    .replace(/[-_]/g, "")
    .replace(/(ms|millis|seconds|secs?|minutes|percent|s)$/, "");
}

/** Each option with the stems of its name, and of its names in the JSON that commands print. */
const spellings = optionEntries.map(([name, { json }]) => ({
  name,
  stems: [name, ...Object.keys(json.shape)].map(stemOf),
}));

/** Whether the caller has meant an option that the policy now lacks. Its default could break connections or keep them for ever. */
function isMisspelt(given: string, policy: Partial<RemapPolicy>): boolean {
  return spellings.some(({ name, stems }) => policy[name] === undefined && stems.includes(stemOf(given)));
}

const readers = Object.fromEntries(optionEntries.map(([name, { type }]) => [name, readerOf(type.wire)]));

export const policy: Reader<Partial<RemapPolicy>> = guardedFields(readers as Readers<Partial<RemapPolicy>>, isMisspelt);
