/** The file that says that this host is drained, from the start of `baton floating drain` until it is undone. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { readDurableFile, writeDurableFile } from "../../runtime/durable-file.ts";
import { moverKinds } from "../movers/mover.ts";

const recordSchema = z.object({
  boot: z.string(),
  /** The mover that may have given up the addresses. Absent while the peers prepare. */
  mover: z.enum(moverKinds).optional(),
  atShutdown: z.boolean().optional(),
});

export type HandoverRecord = z.infer<typeof recordSchema>;

export const isOfThisBoot = ({ boot }: HandoverRecord): boolean => boot === networkIdentity(systemBootId());

export class HandoverFile {
  readonly #file: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.#file = join(stateDirectory, "floating-handover.json");
  }

  /** A damaged file counts as one of an earlier boot. */
  read(): HandoverRecord | undefined {
    const text = readDurableFile(this.#file);
    try {
      return text === undefined ? undefined : recordSchema.parse(JSON.parse(text));
    } catch {
      return { boot: "" };
    }
  }

  /** Keeps the other fields. */
  update(fields: Omit<HandoverRecord, "boot">): void {
    writeDurableFile(
      this.#file,
      `${JSON.stringify({ ...this.read(), ...fields, boot: networkIdentity(systemBootId()) })}\n`,
    );
  }

  remove(): void {
    rmSync(this.#file, { force: true });
  }
}
