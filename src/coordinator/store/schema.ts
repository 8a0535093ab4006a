/** The schemas that several stored records use, and the compiler's check that a schema has every field of its type. */

import { z } from "zod";
import { errorCodes } from "../../core/api/error.ts";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import { type PortRange, parsePortRange } from "../../core/flow/port-range.ts";

/** T without optional fields, at any depth. */
type AllFields<T> = T extends string | number | bigint | boolean
  ? T
  : T extends readonly (infer Item)[]
    ? readonly AllFields<Item>[]
    : { readonly [Name in keyof T]-?: AllFields<T[Name]> };

/**
 * A schema that reads every field of T. `z.ZodType<T>` also accepts one that lacks an optional field. The store would then write
 * that field, and refuse or drop it when it reads the record.
 */
export type CompleteSchema<T> = z.ZodType<T> & { readonly fields: AllFields<T> };

/** Assign the result to a {@link CompleteSchema}, and the compiler names each missing field. `fields` exists only as a type. */
export function complete<Read>(schema: z.ZodType<Read>): z.ZodType<Read> & { readonly fields: AllFields<Read> } {
  return schema as CompleteSchema<Read>;
}

export const address = z.string().transform((text, context): IpAddress => {
  const parsed = parseIpAddress(text);
  if (parsed !== undefined) return parsed;
  context.addIssue({ code: "custom", message: "expected an IP address", input: text });
  return z.NEVER;
});
export const big = z
  .string()
  .regex(/^\d{1,20}$/)
  .transform(BigInt);
export const count = z.int().min(0);
export const text = z.string().max(4_096);
export const place = { instance: text, private: address };
export const error = z.strictObject({ code: z.enum(errorCodes), message: text });

export const trueOrAbsent = z.exactOptional(z.literal(true));
export const edge = z.exactOptional(
  z.strictObject({ name: text, onHost: z.boolean(), tunnel: trueOrAbsent, packetSize: z.exactOptional(count) }),
);

export const portRange: z.ZodType<PortRange, PortRange> = z.custom<PortRange>(
  (value) => typeof value === "string" && parsePortRange(value) === value,
);
