/** The file in which the agent tells the commands what the moves of a planned drain have done to real clients. */
import { join } from "node:path";
import { z } from "zod";
import type { ClientEvidence } from "../../core/api/maintenance.ts";
import { outcomeOf } from "../../core/clients/judgement.ts";
import type { PortRange } from "../../core/flow/port-range.ts";
import { addressField } from "../../runtime/config-fields.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { LiveFile } from "../live-file.ts";
import { judgementSchema } from "./messages.ts";

type Directory = { readonly stateDirectory: string };

const entrySchema = z.object({
  address: addressField,
  /** This host had the address when the agent last looked. Just after a return, it may stay false for two more seconds. */
  isLocal: z.boolean(),
  target: z.string(),
  judgement: judgementSchema.optional(),
  /** Clients come, and this host has not counted enough of them for a move yet. */
  lacksBaseline: z.boolean().optional(),
});
const fileSchema = z.object({ entries: z.array(entrySchema) });
export type EvidenceEntry = z.infer<typeof entrySchema>;
export type EvidenceFile = LiveFile<z.infer<typeof fileSchema>>;

export const evidencePath = ({ stateDirectory }: Directory): string => join(stateDirectory, "floating-clients.json");
export const evidenceFile = (directory: Directory): EvidenceFile => new LiveFile(evidencePath(directory), fileSchema);

/** One for each address that a planned drain or its return has lately moved to or from this host. None if no agent runs. */
export function readClientEvidence(
  directory: Directory,
  kernelReader: Pick<FloatingKernelReader, "holds">,
  ignorePorts: readonly PortRange[] = [],
): ClientEvidence[] {
  const { entries = [] } = evidenceFile(directory).read() ?? {};
  return entries.flatMap(({ address, isLocal, target, judgement }): ClientEvidence[] => {
    if (isLocal !== kernelReader.holds(address)) return [{ address, target, outcome: "pending", ports: [] }];
    return judgement === undefined ? [] : [{ address, target, ...outcomeOf(judgement, ignorePorts) }];
  });
}

/** Whether a move should wait for the agent's baseline. */
export function lacksBaseline(directory: Directory): boolean {
  return (
    evidenceFile(directory)
      .read()
      ?.entries.some((entry) => entry.lacksBaseline) === true
  );
}
