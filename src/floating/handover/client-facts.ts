/** The clients' evidence as the verdicts take it. */

import type { ClientEvidence } from "../../core/api/maintenance.ts";
import { readClientEvidence } from "../clients/evidence-file.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { HandoverSettings } from "./settings.ts";

/** What the verdicts call the host on which the command runs. */
export const thisHost = "this host";

/** There is no evidence at shutdown, because the addresses can't come back then. */
export function readClients(kernelReader: FloatingKernelReader, settings: HandoverSettings): ClientEvidence[] {
  if (settings.atShutdown) return [];
  const peers: string[] = settings.served.flatMap((entry) => entry.peers);
  const held: string[] = settings.served.flatMap(({ address }) => (kernelReader.holds(address) ? address : []));
  const isOwn = ({ address, target, outcome }: ClientEvidence): boolean =>
    held.includes(address) && (outcome === "pending" || !peers.includes(target));
  return readClientEvidence(settings, kernelReader, settings.ignorePorts).map((each) =>
    isOwn(each) ? { ...each, target: thisHost } : each,
  );
}
