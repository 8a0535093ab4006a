/** The file in which the agent tells its successor and the commands which changes of ports are in force. */
import { join } from "node:path";
import { z } from "zod";
import { removeBootFile, writeBootFile } from "../../runtime/boot-file.ts";
import { addressField, portRangeField } from "../../runtime/config-fields.ts";
import { readRecord } from "../planned/record.ts";
import type { AppliedChange } from "./changes.ts";

export const changeSchema = z.object({ address: addressField, port: portRangeField, keeps: z.boolean() });
const fileSchema = z.array(changeSchema.extend({ basis: z.string() }));

export class ChangesFile {
  readonly path: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.path = join(stateDirectory, "floating-ports.json");
  }

  read(): readonly AppliedChange[] {
    return readRecord(this.path, fileSchema) ?? [];
  }

  write(changes: readonly AppliedChange[]): void {
    if (changes.length === 0) removeBootFile(this.path);
    else writeBootFile(this.path, `${JSON.stringify(changes)}\n`);
  }
}
