/** The file in which the agent tells the commands what the moves of a planned drain have done to real clients. */
import { join } from "node:path";
import { z } from "zod";
import type { ClientEvidence } from "../../core/api/maintenance.ts";
import { outcomeOf, plainOutcomes, portOutcomes } from "../../core/clients/judgement.ts";
import { type Port, parsePort } from "../../core/flow/port.ts";
import type { PortRange } from "../../core/flow/port-range.ts";
import { addressField } from "../../runtime/config-fields.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { LiveFile } from "../live-file.ts";

type Directory = { readonly stateDirectory: string };

const port = z.custom<Port>((text) => typeof text === "string" && parsePort(text) === text);
const findings = z.array(z.object({ port, outcome: z.enum(portOutcomes) })).readonly();
const entrySchema = z.object({
  address: addressField,
  /** This host had the address when the agent last looked. */
  isLocal: z.boolean(),
  target: z.string(),
  judgement: z.object({ findings, otherwise: z.enum(plainOutcomes) }).optional(),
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
