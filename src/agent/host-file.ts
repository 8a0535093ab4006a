/** Says on which host the agent's state directory was last used, so that an agent notices that it runs on a copy of a disk. */
import { join } from "node:path";
import { z } from "zod";
import type { Host } from "../core/inventory/host.ts";
import { addressField } from "../runtime/config-fields.ts";
import { type FileCodec, readStateFile, writeStateFile } from "../runtime/state-file.ts";

export const hostFileIn = (stateDirectory: string): string => join(stateDirectory, "host");

export interface KnownHost extends Host {
  /** As in a hello. A host may get another link address while its kernel runs. */
  readonly kernel: string;
}

const content = z.object({
  kernel: z.string(),
  addresses: z.array(addressField),
  linkAddresses: z.array(z.string()),
  otherLinkAddresses: z.array(z.string()),
});

const codec: FileCodec<KnownHost> = {
  encode: (host) => Buffer.from(JSON.stringify(host)),
  decode(bytes) {
    try {
      return { ok: true, value: content.parse(JSON.parse(Buffer.from(bytes).toString())) };
    } catch {
      return { ok: false, error: "its content is invalid" };
    }
  },
};

/** Undefined if the file is missing or can't be used. */
export async function readHostFile(stateDirectory: string): Promise<KnownHost | undefined> {
  const read = await readStateFile(hostFileIn(stateDirectory), codec).catch(() => undefined);
  return read?.kind === "found" ? read.value : undefined;
}

export function writeHostFile(stateDirectory: string, host: KnownHost): Promise<void> {
  return writeStateFile(hostFileIn(stateDirectory), host, codec);
}
