/**
 * The policy of a remap. {@link policyOptions} is its only declaration: the type, the defaults, the limits, the stored
 * form and the JSON form follow from it here, and the protobuf form in src/cluster/rpc/codec/policy-codec.ts.
 */
import { z } from "zod";
import type { BatonError } from "./error.ts";
import type { JsonObject } from "./json.ts";
import {
  affinityJson,
  checks,
  choice,
  defaulted,
  duration,
  flag,
  integer,
  type Option,
  optional,
  ports,
  udp,
  udpJson,
} from "./option.ts";

export const channelKindWords = ["direct", "vxlan", "ipip", "gre", "wireguard", "ssh"] as const;
export type ChannelKind = (typeof channelKindWords)[number];

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
export const deadlineMaxMs = 30 * dayMs;
const rampMaxMs = 7 * dayMs;

/** The keys are the names of the fields of `RemapPolicy` in remap.proto. The order is that of the JSON form. */
export const policyOptions = {
  /** Milliseconds from the start of draining. */
  deadlineMs: { ...optional(duration("deadline", deadlineMaxMs), "deadline", "milliseconds"), ignorable: true },
  onDeadline: defaulted(choice("OnDeadline", ["cut", "wait", "keep"]), "onDeadline", "wait"),
  /** How long all counts must stay at zero before the drain is complete, milliseconds. */
  lingerMs: defaulted(duration("linger", hourMs), "linger", 10_000),
  unknown: defaulted(choice("UnknownPolicy", ["follow", "drop", "reset"]), "unknown", "follow"),
  /** How the owner of old flows sends its replies: through the channel and the holder, or directly to the gateways. */
  returnPath: defaulted(choice("ReturnPath", ["channel", "direct"]), "return", "channel"),
  /** Any text is valid in JSON, because later versions add kinds. */
  channel: defaulted(
    { ...choice("ChannelKind", [...channelKindWords, "auto"]), schema: z.string() },
    "channel",
    "auto",
  ),
  follow: defaulted(flag, "follow", true),
  offlineSource: defaulted(flag, "offlineSource", false),
  /** Default: `defaultUdpPolicy`. */
  udp: { type: udp, json: udpJson, ignorable: true },
  /**
   * New connections of a client go to the source as long as it has one there, and this long after its last one has
   * ended. Absent: all new connections go to the target.
   */
  clientAffinityMs: { type: duration("affinity grace", dayMs), json: affinityJson, ignorable: true },
  /**
   * The gateways keep their translation, and the instance to which they send the address passes new connections to the
   * target. Absent: the gateways send the address to the target.
   */
  steer: optional(
    choice("Steering", ["source"], "gateway"),
    "steer",
    "absent: the gateways send the address to the target",
  ),
  /** Only these ports move. Absent: the address moves, except for ports with a mapping of their own. */
  ports: optional(ports, "ports", "the ports that move, such as tcp/443; absent: the address"),
  /** They must pass at the target before the flip, and before the remap ends. */
  checks: optional(checks, "checks", "such as tcp:5432; they must pass at the target"),
  /** A new remap moves the address back if a check fails after the flip, or old connections stall at it. Absent: the remap waits. */
  onFailure: optional(choice("OnFailure", ["return"], "wait"), "onFailure", "absent: the remap waits for its checks"),
  /** The target's share of new flows. In a remap it is the present one. Absent: all. */
  sharePercent: optional(integer("share", 0, 100), "share", "percent of new flows that the target gets; absent: all"),
  /** Time in which the share rises to 100 %, milliseconds. Without `sharePercent` it begins at 0. */
  rampMs: optional(duration("ramp", rampMaxMs), "ramp", "milliseconds"),
  /** Time over which a cut is spread, milliseconds. */
  cutOverMs: optional(duration("the time of a cut", dayMs), "cutOver", "milliseconds"),
  /** The source resets TCP connections that have carried no data for this time, milliseconds. */
  closeIdleMs: optional(duration("the idle time of connections", dayMs), "closeIdle", "milliseconds"),
  /** The address's own checks are not added to `checks`. The target needs no BGP session, and no proof of its segment. */
  skipChecks: { ...optional(flag, "skipChecks", "the address's own checks don't apply"), ignorable: true },
  skipSegmentProof: {
    ...optional(flag, "skipSegmentProof", "baton does not test that the target is on the clients' segment"),
    ignorable: true,
  },
} as const satisfies Record<string, Option>;

type Options = typeof policyOptions;
export type OptionName = keyof Options;
export type OptionValue<Name extends OptionName> = z.output<Options[Name]["type"]["stored"]>;

type DefaultedName = { [Name in OptionName]: Options[Name] extends { default: unknown } ? Name : never }[OptionName];
type Values = { readonly [Name in keyof Options]: OptionValue<Name> };

export interface RemapPolicy extends Pick<Values, DefaultedName>, Partial<Omit<Values, DefaultedName>> {}
export type OnDeadline = RemapPolicy["onDeadline"];
export type UnknownPolicy = RemapPolicy["unknown"];
export type ReturnPath = RemapPolicy["returnPath"];

export const optionEntries = Object.entries(policyOptions) as readonly (readonly [OptionName, Option])[];

/** Builds a policy from the value of each option. An option without a value gets its default, if it has one. */
export function policyFrom(read: (name: OptionName, option: Option) => unknown): RemapPolicy {
  const values = optionEntries.map(([name, option]) => [name, read(name, option) ?? option.default]);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined)) as RemapPolicy;
}

export const defaultPolicy: RemapPolicy = policyFrom(() => undefined);

/** A refusal for each option that exceeds its limits. */
export function policyRefusals(policy: Partial<RemapPolicy>): readonly BatonError[] {
  return optionEntries.flatMap(([name, { type }]): BatonError[] => {
    const message = policy[name] === undefined ? undefined : type.fault?.(policy[name]);
    return message === undefined ? [] : [{ code: "INVALID_ARGUMENT", message }];
  });
}

/**
 * Options that a coordinator of an earlier version may not know. It would ignore them, and start another remap than the
 * requested one.
 */
export function optionsToConfirm(policy: Partial<RemapPolicy>): readonly OptionName[] {
  return optionEntries.flatMap(([name, option]) => {
    const value = policy[name];
    const isSet = Array.isArray(value) ? value.length > 0 : value !== undefined;
    return isSet && option.default === undefined && option.ignorable !== true ? [name] : [];
  });
}

/** Refuses options that this version does not know, because it could not carry them out. */
export const storedPolicy = z.strictObject(
  Object.fromEntries(
    optionEntries.map(([name, { type, default: value }]) => [
      name,
      value === undefined ? z.exactOptional(type.stored) : type.stored,
    ]),
  ),
) as z.ZodType as z.ZodType<RemapPolicy>;

type Intersection<Union> = (Union extends unknown ? (one: Union) => void : never) extends (all: infer All) => void
  ? All
  : never;
type Shapes = Intersection<Options[OptionName]["json"]["shape"]>;
type Shape = { [Key in keyof Shapes]: Shapes[Key] };

/** The schema of {@link policyToJson}. */
export const policyMessage: z.ZodObject<Shape> = z.object(
  Object.assign({}, ...optionEntries.map(([, { json }]) => json.shape)) as Shape,
);

export function policyToJson(policy: RemapPolicy): JsonObject {
  return Object.assign({}, ...optionEntries.map(([name, { json }]) => json.write(policy[name])));
}

export function policyOfMessage(message: z.output<typeof policyMessage>): RemapPolicy {
  return policyFrom((_name, { json }) => json.read(message));
}
