/** The file in which `baton floating init` notes the ports that it has chosen, to tell them from the operator's later. */
import { rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { z } from "zod";
import type { IpAddress } from "../../core/flow/address.ts";
import type { PortRange } from "../../core/flow/port-range.ts";
import { portRangeField } from "../../runtime/config-fields.ts";
import { readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";

/** `fixed`: the operator has given the whole list. */
export type Proposal = readonly PortRange[] | "fixed";

const schema = z.record(z.string(), z.union([z.array(portRangeField), z.literal("fixed")]));

/** Agents of earlier versions refuse unknown settings, so the proposals are beside their configuration. */
const fileOf = (agentFile: string): string => join(dirname(agentFile), "floating-init.json");

/** Returns each address's proposal. Without a usable file, all lists count as the operator's. */
export function readProposals(agentFile: string): Map<string, Proposal> {
  try {
    return new Map(Object.entries(schema.parse(JSON.parse(readDurableFile(fileOf(agentFile)) ?? "{}"))));
  } catch {
    return new Map();
  }
}

export function writeProposals(agentFile: string, proposals: ReadonlyMap<string, Proposal>): void {
  if (proposals.size === 0) rmSync(fileOf(agentFile), { force: true });
  else writeDurableFile(fileOf(agentFile), `${JSON.stringify(Object.fromEntries(proposals))}\n`);
}

export function forgetProposal(agentFile: string, address: IpAddress): void {
  const proposals = readProposals(agentFile);
  if (proposals.delete(address)) writeProposals(agentFile, proposals);
}

/** Notes that the operator has replaced the lists of these addresses. */
export function fixProposals(agentFile: string, addresses: readonly IpAddress[]): void {
  const proposals = readProposals(agentFile);
  const chosen = addresses.filter((address) => proposals.has(address));
  for (const address of chosen) proposals.set(address, "fixed");
  if (chosen.length > 0) writeProposals(agentFile, proposals);
}
