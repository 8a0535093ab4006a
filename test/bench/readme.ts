/** The README's figures, except those of footprint.ts, in one run, each beside its control or peer. */
import { execFileSync } from "node:child_process";
import { availableParallelism, loadavg, release } from "node:os";
import { type AlternativesResult, alternativesDefaults, alternativesTable, benchAlternatives } from "./alternatives.ts";
import { type AtRestResult, atRestDefaults, atRestTable, benchAtRest } from "./at-rest.ts";
import { formatMemory } from "./cost/memory.ts";
import type { Installation } from "./floating/installation.ts";
import { floatingDefaults, measurePackets, type Packets, packetsTable } from "./floating.ts";

export interface ReadmeResult {
  readonly bench: "readme";
  readonly machine: string;
  readonly bareNodeBytes: number;
  readonly alternatives: AlternativesResult;
  readonly packets: Packets;
  readonly cluster: AtRestResult;
}

export async function benchReadme(
  installation: Installation,
  surroundings: { readonly say: (line: string) => void; readonly signal: AbortSignal },
): Promise<ReadmeResult> {
  return {
    bench: "readme",
    machine: `Linux ${release()}, ${availableParallelism()} processors, load ${loadavg()[0]?.toFixed(1)} at the start`,
    bareNodeBytes: Number(execFileSync(process.execPath, ["-p", "String(process.memoryUsage.rss())"])),
    alternatives: await benchAlternatives(installation, { ...alternativesDefaults, ...surroundings }),
    packets: await measurePackets(installation, { ...floatingDefaults, ...surroundings }),
    cluster: await benchAtRest(installation, { ...atRestDefaults, ...surroundings }),
  };
}

/** The headings are those of docs/reference/performance.md. */
export function readmeTable({ machine, bareNodeBytes, alternatives, packets, cluster }: ReadmeResult): string {
  return [
    machine,
    "## Alternatives",
    alternativesTable(alternatives),
    `Bare Node.js takes ${formatMemory(bareNodeBytes)}.`,
    "## Floating addresses",
    packetsTable(packets),
    "## Cost without a remap",
    atRestTable(cluster),
  ].join("\n\n");
}
