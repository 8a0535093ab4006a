/**
 * The file that says that this host keeps addresses although keepalived prefers a peer. The undo of a drain writes it if that peer
 * has failed the clients. It counts until a drain of this host succeeds, or until the next boot.
 */

import { join } from "node:path";
import { z } from "zod";
import type { PriorityHold } from "../../host/dataplane/floating/vrrp-rules.ts";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { removeBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { readRecord } from "../planned/record.ts";

const holdSchema = z.object({ routerId: z.int(), advertised: z.array(addressField).readonly(), priority: z.int() });
const fileSchema = z.object({ boot: z.string(), holds: z.array(holdSchema).readonly() });

export class HoldFile {
  readonly path: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.path = join(stateDirectory, "floating-hold.json");
  }

  read(): readonly PriorityHold[] {
    const found = readRecord(this.path, fileSchema);
    return found !== undefined && found.boot === networkIdentity(systemBootId()) ? found.holds : [];
  }

  write(holds: readonly PriorityHold[]): void {
    if (holds.length === 0) removeBootFile(this.path);
    else writeBootFile(this.path, `${JSON.stringify({ boot: networkIdentity(systemBootId()), holds })}\n`);
  }
}
