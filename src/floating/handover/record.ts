/** The file that says that this host is drained, from the start of a drain until it is undone. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { floorPeers } from "../../host/dataplane/floating/vrrp-rules.ts";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { readBootFile, removeBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { moverKinds } from "../movers/mover.ts";
import { serviceSchema } from "../planned/drain-request.ts";

const floorSchema = z.object({
  routerId: z.int(),
  advertised: z.array(addressField).readonly(),
  priority: z.int(),
  peers: z.enum(floorPeers),
});
const recordSchema = z.object({
  boot: z.string(),
  /** The mover that may have given up the addresses. Absent while the peers prepare. */
  mover: z.enum(moverKinds).optional(),
  floors: z.array(floorSchema).readonly().optional(),
  /** keepalived ran when the drain began. */
  ranVrrp: z.boolean().optional(),
  atShutdown: z.boolean().optional(),
  /** The host stays drained after a reboot. */
  outlastsBoot: z.boolean().optional(),
  /** Where this host's servers listened before the drain. */
  servers: z.array(serviceSchema).readonly().optional(),
  /** The servers whose test connections passed before the drain. */
  tried: z.array(serviceSchema).readonly().optional(),
});

export type HandoverRecord = z.infer<typeof recordSchema>;

export const isOfThisBoot = ({ boot }: HandoverRecord): boolean => boot === networkIdentity(systemBootId());

export class HandoverFile {
  readonly path: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.path = join(stateDirectory, "floating-handover.json");
  }

  /** A damaged file counts as one of an earlier boot. */
  read(): HandoverRecord | undefined {
    const text = readBootFile(this.path);
    if (text === "") return { boot: "", mover: "commands" };
    try {
      return text === undefined ? undefined : recordSchema.parse(JSON.parse(text));
    } catch {
      return { boot: "" };
    }
  }

  /** Keeps the other fields. */
  update(fields: Omit<HandoverRecord, "boot">): void {
    const record = { ...this.read(), ...fields, boot: networkIdentity(systemBootId()) };
    const isOnDisk = writeBootFile(this.path, `${JSON.stringify(record)}\n`);
    // The effect of `mover.drain` may outlast a reboot. An empty file records the drain, and fits on a full disk.
    if (!isOnDisk && record.mover === "commands") writeFileSync(this.path, "", { mode: 0o600 });
  }

  remove(): void {
    removeBootFile(this.path);
  }
}
