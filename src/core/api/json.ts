/** Values in the JSON of the command line and of messages on NATS. */
import { z } from "zod";

export type Json = null | boolean | number | string | readonly Json[] | JsonObject;
export type JsonObject = { readonly [key: string]: Json };

export const jsonCount: z.ZodInt = z.int().min(0);
export const jsonTime: z.ZodISODateTime = z.iso.datetime().describe("RFC 3339 in UTC, with milliseconds");

/** RFC 3339, UTC, milliseconds. */
export function timeText(ms: number): string {
  return new Date(ms).toISOString();
}
