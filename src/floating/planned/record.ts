/** Reads the small files about planned drains. */

import type { z } from "zod";
import { readBootFile } from "../../runtime/boot-file.ts";

/** Undefined if the file is missing or unusable. */
export function readRecord<T>(path: string, schema: z.ZodType<T>): T | undefined {
  try {
    const text = readBootFile(path);
    return text === undefined ? undefined : schema.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
