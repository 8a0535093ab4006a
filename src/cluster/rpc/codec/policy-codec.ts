/**
 * Converts a remap's policy to and from protobuf messages, by the table in src/core/api/policy.ts. This file names only `checks`.
 * It does not compile if the table and remap.proto differ in a field, its type, or a word of an enum.
 */
import type { Check } from "../../../core/api/check.ts";
import type { EnumWire, Wire } from "../../../core/api/option.ts";
import {
  defaultPolicy,
  type OptionName,
  type OptionValue,
  optionEntries,
  policyFrom,
  type policyOptions,
  type RemapPolicy,
} from "../../../core/api/policy.ts";
import type { UdpPolicy } from "../../../core/api/udp-policy.ts";
import type { Port } from "../../../core/flow/port.ts";
import * as proto from "../../gen/baton/v1/remap.ts";
import { checksToProto, checkTextsOf, readChecks } from "./check-codec.ts";
import { readEnum } from "./enums.ts";
import { readDuration, writeDuration } from "./fields.ts";
import { readPorts } from "./port-codec.ts";
import { readUdpPolicy, udpPolicyToProto } from "./udp-policy.ts";

interface Conversion<Value, Field> {
  write(value: Value, name: string): Field;
  /** Undefined: the field says that the option is absent. Throws a FieldFault. */
  read(name: string, field: Field): Value | undefined;
}

const conversions = {
  duration: { write: (ms: number, name: string): bigint => writeDuration(name, ms), read: readDuration },
  integer: { write: (value: number): number => value, read: (_name: string, value: number): number => value },
  flag: { write: (value: boolean): boolean => value, read: (_name: string, value: boolean): boolean => value },
  udp: { write: udpPolicyToProto, read: readUdpPolicy } satisfies Conversion<UdpPolicy, proto.UdpPolicy>,
  ports: {
    write: (ports: readonly Port[]): string[] => [...ports],
    read: (name: string, texts: string[]) => (texts.length === 0 ? undefined : readPorts(name, texts)),
  },
  checks: {
    write: (checks: readonly Check[]): string[] => [...checks],
    read: (name: string, texts: string[]) => (texts.length === 0 ? undefined : readChecks(name, texts)),
  },
} satisfies Record<Exclude<Wire["kind"], "enum">, Conversion<unknown, unknown>>;

type WireOf<Name extends OptionName> = (typeof policyOptions)[Name]["type"]["wire"];

/** The generated enum of an option, if it has all its words. */
type EnumField<Name extends OptionName, Enum> = Enum extends keyof typeof proto
  ? Uppercase<OptionValue<Name> & string> extends keyof (typeof proto)[Enum]
    ? (typeof proto)[Enum][keyof (typeof proto)[Enum]]
    : "a word is missing in the enum"
  : "the enum is missing";

/** The fields that the table asks of both messages. */
type TableFields = {
  [Name in OptionName]: WireOf<Name> extends EnumWire<infer Enum>
    ? EnumField<Name, Enum>
    : ReturnType<(typeof conversions)[WireOf<Name>["kind"] & keyof typeof conversions]["write"]>;
};
type MessageFields<Message> = { [Name in keyof Message]-?: Exclude<Message[Name], undefined> };
type Within<Part extends Whole, Whole> = Part;

/** Each line is an error that names the field, if one side lacks it or has another type. */
export type AgreementWithProto = [
  Within<TableFields, MessageFields<Omit<proto.RemapPolicy, "allChecks">>>,
  Within<TableFields, MessageFields<proto.RemapPolicyRequest>>,
  Within<MessageFields<proto.RemapPolicy>, TableFields>,
  Within<MessageFields<proto.RemapPolicyRequest>, TableFields>,
];

function enumConversion({ name, words, absent }: EnumWire): Conversion<string, number> {
  const generated = (proto as unknown as Record<string, Record<string, number>>)[name];
  const all = absent === undefined ? words : [absent, ...words];
  const numbers = Object.fromEntries(all.map((word) => [word, generated?.[word.toUpperCase()] ?? 0]));
  return {
    write: (word) => numbers[word] ?? 0,
    read(field, value) {
      const word = value === 0 ? undefined : readEnum(field, numbers, value);
      return word === absent ? undefined : word;
    },
  };
}

/** The conversion of each option, and the name of its field for refusals. */
const fields = Object.fromEntries(
  optionEntries.map(([name, { type }]) => {
    const conversion = type.wire.kind === "enum" ? enumConversion(type.wire) : conversions[type.wire.kind];
    return [name, { ...conversion, path: `policy.${name.replace(/[A-Z]/g, "_$&").toLowerCase()}` }];
  }),
) as Record<OptionName, Conversion<unknown, unknown> & { readonly path: string }>;

export function policyToProto(policy: RemapPolicy): proto.RemapPolicy {
  return proto.RemapPolicy.fromPartial({ ...writeOptions(policy), ...checksToProto(policy.checks) });
}

/** The coordinator replaces omitted fields by its defaults. */
export function policyRequestToProto(policy: Partial<RemapPolicy>): proto.RemapPolicyRequest {
  return proto.RemapPolicyRequest.fromPartial(writeOptions(policy));
}

/** The policy of a request or an answer, completed by defaults. Throws a FieldFault. */
export function readPolicy(message: proto.RemapPolicy | proto.RemapPolicyRequest | undefined): RemapPolicy {
  if (message === undefined) return defaultPolicy;
  const given = { ...message, checks: checkTextsOf(message) };
  return policyFrom((name) => {
    const { path, read } = fields[name];
    return given[name] === undefined ? undefined : read(path, given[name]);
  });
}

function writeOptions(policy: Partial<RemapPolicy>): Partial<TableFields> {
  const given = optionEntries.filter(([name]) => policy[name] !== undefined);
  return Object.fromEntries(given.map(([name]) => [name, fields[name].write(policy[name], `policy.${name}`)]));
}
