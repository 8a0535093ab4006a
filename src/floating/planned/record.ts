/** Reads the small files about planned drains. */
import { existsSync, readFileSync } from "node:fs";
import type { z } from "zod";

/** Undefined if the file is missing or unusable. */
export function readRecord<T>(path: string, schema: z.ZodType<T>): T | undefined {
  // An idle agent looks twice a second, and an exception takes much longer than this test.
  if (!existsSync(path)) return undefined;
  try {
    return schema.parse(JSON.parse(readFileSync(path, "utf8")));
  } catch {
    return undefined;
  }
}
