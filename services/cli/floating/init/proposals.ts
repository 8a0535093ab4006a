/** The file in which `baton floating init` notes the ports that it has chosen, to tell them from the operator's later. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { PortRange } from "../../../../src/core/flow/port-range.ts";
import { portRangeField } from "../../../../src/runtime/config-fields.ts";
import { readDurableFile, writeDurableFile } from "../../../../src/runtime/durable-file.ts";
import { hostFiles } from "../../setup/host-files.ts";
import type { FloatingOptions } from "../host-config.ts";

/** `fixed`: the operator has given the whole list. */
export type Proposal = readonly PortRange[] | "fixed";

const schema = z.record(z.string(), z.union([z.array(portRangeField), z.literal("fixed")]));

/** Agents of earlier versions refuse unknown settings, so the proposals are not in their configuration. */
const fileOf = ({ directory }: FloatingOptions): string =>
  join(hostFiles(directory).configuration, "floating-init.json");

/** Returns each address's proposal. Without a usable file, all lists count as the operator's. */
export function readProposals(options: FloatingOptions): Map<string, Proposal> {
  try {
    return new Map(Object.entries(schema.parse(JSON.parse(readDurableFile(fileOf(options)) ?? "{}"))));
  } catch {
    return new Map();
  }
}

export function writeProposals(options: FloatingOptions, proposals: ReadonlyMap<string, Proposal>): void {
  if (proposals.size === 0) rmSync(fileOf(options), { force: true });
  else writeDurableFile(fileOf(options), `${JSON.stringify(Object.fromEntries(proposals))}\n`);
}

export function forgetProposal(options: FloatingOptions, address: IpAddress): void {
  const proposals = readProposals(options);
  if (proposals.delete(address)) writeProposals(options, proposals);
}
