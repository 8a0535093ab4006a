/** The parts from which policy.ts declares the options of a remap: types of values, and forms in JSON. */

import { z } from "zod";
import { type Port, parsePort } from "../flow/port.ts";
import { type Check, parseCheck } from "./check.ts";
import { type Json, type JsonObject, jsonCount } from "./json.ts";
import { defaultUdpPolicy, parseUdpChoice, type UdpPolicy, udpText } from "./udp-policy.ts";

/** Selects the conversion in src/cluster/rpc/codec/policy-codec.ts. */
export type Wire = { readonly kind: "duration" | "integer" | "flag" | "udp" | "ports" | "checks" } | EnumWire;

export interface EnumWire<Name extends string = string> {
  readonly kind: "enum";
  /** Name of the enum in remap.proto. Its values are the words in upper case. */
  readonly name: Name;
  readonly words: readonly string[];
  /** A further word of the enum that means the same as an absent option. */
  readonly absent?: string;
}

export interface ValueType<T, W extends Wire = Wire> {
  readonly wire: W;
  /** Validates the value in a stored record. */
  readonly stored: z.ZodType<T>;
  /** Why a request with this value is refused; undefined if it is within the limits. */
  fault?(value: T): string | undefined;
}

/** A type whose value is the same in JSON. */
export interface PlainType<T, W extends Wire, Schema extends z.ZodType> extends ValueType<T, W> {
  readonly schema: Schema;
}

/** The fields that an option has in the JSON of a policy. */
export interface JsonForm<T, Shape extends z.ZodRawShape = z.ZodRawShape> {
  readonly shape: Shape;
  write(value: T | undefined): JsonObject;
  /** `json` was validated with `shape`. */
  read(json: Readonly<Record<string, unknown>>): T | undefined;
}

export interface Option<T = unknown, W extends Wire = Wire, Shape extends z.ZodRawShape = z.ZodRawShape> {
  readonly type: ValueType<T, W>;
  readonly json: JsonForm<T, Shape>;
  /** Without a default, the option is absent from a policy unless it was requested. */
  readonly default?: T;
  /** A client need not check that the coordinator knows the option: all versions do, or ignoring it does no harm. */
  readonly ignorable?: true;
}

/** Milliseconds. `name` is the subject of the refusal. */
export function duration(name: string, maxMs: number): PlainType<number, { kind: "duration" }, z.ZodInt> {
  return {
    wire: { kind: "duration" },
    stored: jsonCount,
    schema: jsonCount.describe("milliseconds"),
    fault: (ms) => (ms > maxMs ? `${name} must be at most ${maxMs} ms, not ${ms}` : undefined),
  };
}

/** An `optional uint32` on the wire. `name` is the subject of the refusal. */
export function integer(name: string, min: number, max: number): PlainType<number, { kind: "integer" }, z.ZodInt> {
  return {
    wire: { kind: "integer" },
    stored: jsonCount,
    schema: jsonCount,
    fault: (value) => (value < min || value > max ? `${name} must be ${min} to ${max}, not ${value}` : undefined),
  };
}

export const flag: PlainType<boolean, { kind: "flag" }, z.ZodBoolean> = {
  wire: { kind: "flag" },
  stored: z.boolean(),
  schema: z.boolean(),
};

/** One of the words. For `name` and `absent` see {@link EnumWire}. */
export function choice<const Name extends string, const Word extends string>(
  name: Name,
  words: readonly Word[],
  absent?: string,
): PlainType<Word, EnumWire<Name>, z.ZodType<Word, Word>> {
  const schema = z.literal(words);
  return { wire: { kind: "enum", name, words, ...(absent !== undefined && { absent }) }, stored: schema, schema };
}

export const storedPort: z.ZodType<Port> = z.custom<Port>(
  (value) => typeof value === "string" && parsePort(value) === value,
  "expected a port",
);

export const ports: PlainType<readonly Port[], { kind: "ports" }, z.ZodArray<z.ZodString>> = {
  wire: { kind: "ports" },
  stored: z.array(storedPort).min(1),
  schema: z.array(z.string()),
};

export const storedCheck: z.ZodType<Check> = z.string().refine((text) => parseCheck(text) === text, "expected a check");

export const checks: PlainType<readonly Check[], { kind: "checks" }, z.ZodArray<z.ZodString>> = {
  wire: { kind: "checks" },
  stored: z.array(storedCheck).min(1),
  schema: z.array(z.string()),
};

const udpIdleMs = { min: 1_000, max: 3_600_000 } as const;

export const udp: ValueType<UdpPolicy, { kind: "udp" }> = {
  wire: { kind: "udp" },
  stored: z.strictObject({
    idleMs: jsonCount,
    flows: z.enum(["follow", "move"]),
    exceptPorts: z.array(z.int().min(1).max(65_535)),
  }),
  fault: ({ idleMs }) =>
    idleMs < udpIdleMs.min || idleMs > udpIdleMs.max
      ? `the idle time of UDP must be ${udpIdleMs.min} to ${udpIdleMs.max} ms, not ${idleMs}`
      : undefined,
};

/** An option that is absent unless it was requested. `key`: its name in JSON. `about`: its text in the JSON schema. */
export function optional<T extends Json, W extends Wire, Schema extends z.ZodType, Key extends string>(
  type: PlainType<T, W, Schema>,
  key: Key,
  about: string,
): Option<T, W, Record<Key, z.ZodOptional<Schema>>> {
  return { type, json: oneField(type, key, type.schema.optional().describe(about)) };
}

/** An option that every policy has. Stored records and published messages without it are invalid. */
export function defaulted<T extends Json, W extends Wire, Schema extends z.ZodType, Key extends string>(
  type: PlainType<T, W, Schema>,
  key: Key,
  value: NoInfer<T>,
): Option<T, W, Record<Key, Schema>> & { readonly default: T } {
  return { type, json: oneField(type, key, type.schema), default: value };
}

function oneField<T extends Json, Key extends string, Schema extends z.ZodType>(
  type: ValueType<T>,
  key: Key,
  schema: Schema,
): JsonForm<T, Record<Key, Schema>> {
  return {
    shape: { [key]: schema } as Record<Key, Schema>,
    write: (value) => (value === undefined ? {} : { [key]: value }),
    read: (json) => type.stored.safeParse(json[key]).data,
  };
}

const udpShape = {
  udp: z.string().optional().describe("what happens to flows of UDP; absent in messages of version 0.1.0"),
  udpIdle: jsonCount.optional().describe("milliseconds"),
};

/** Shows the default too, so that a reader need not know it. */
export const udpJson: JsonForm<UdpPolicy, typeof udpShape> = {
  shape: udpShape,
  write: (policy = defaultUdpPolicy) => ({ udp: udpText(policy), udpIdle: policy.idleMs }),
  read({ udp: text, udpIdle: idleMs }) {
    const chosen = typeof text === "string" ? parseUdpChoice(text) : undefined;
    return chosen !== undefined && typeof idleMs === "number" ? { ...chosen, idleMs } : undefined;
  },
};

const affinityShape = {
  affinity: z.literal("client").optional().describe("absent: new connections go to the target"),
  affinityGrace: jsonCount.optional().describe("milliseconds"),
};

export const affinityJson: JsonForm<number, typeof affinityShape> = {
  shape: affinityShape,
  write: (ms) => (ms === undefined ? {} : { affinity: "client", affinityGrace: ms }),
  read: ({ affinityGrace }) => (typeof affinityGrace === "number" ? affinityGrace : undefined),
};
