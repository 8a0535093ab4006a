/** Maps between protobuf enums and the names that the program uses. A missing name is a compile error. */

import type { ErrorCode as ErrorCodeWord } from "../../../core/api/error.ts";
import type {
  ChannelKind as ChannelKindWord,
  ReturnPath as ReturnPathWord,
  UnknownPolicy as UnknownPolicyWord,
} from "../../../core/api/policy.ts";
import type {
  OfflineReport,
  RemapOutcome as RemapOutcomeWord,
  RemapPhase as RemapPhaseWord,
} from "../../../core/api/remap.ts";
import {
  ChannelKind,
  ErrorCode,
  HookOutcome,
  RemapOutcome,
  RemapPhase,
  ReturnPath,
  UnknownPolicy,
} from "../../gen/baton/v1/remap.ts";
import { FieldFault } from "./fields.ts";

export const unknownPolicies: Record<UnknownPolicyWord, UnknownPolicy> = {
  follow: UnknownPolicy.FOLLOW,
  drop: UnknownPolicy.DROP,
  reset: UnknownPolicy.RESET,
};

export const channelKinds: Record<ChannelKindWord, ChannelKind> = {
  direct: ChannelKind.DIRECT,
  vxlan: ChannelKind.VXLAN,
  ipip: ChannelKind.IPIP,
  gre: ChannelKind.GRE,
  wireguard: ChannelKind.WIREGUARD,
  ssh: ChannelKind.SSH,
};

export const phases: Record<RemapPhaseWord, RemapPhase> = {
  preparing: RemapPhase.PREPARING,
  arming: RemapPhase.ARMING,
  switching: RemapPhase.SWITCHING,
  draining: RemapPhase.DRAINING,
  finalizing: RemapPhase.FINALIZING,
  completed: RemapPhase.COMPLETED,
  aborting: RemapPhase.ABORTING,
  aborted: RemapPhase.ABORTED,
};

export const outcomes: Record<RemapOutcomeWord, RemapOutcome> = {
  completed: RemapOutcome.COMPLETED,
  cut: RemapOutcome.CUT,
  "source-lost": RemapOutcome.SOURCE_LOST,
  "target-lost": RemapOutcome.TARGET_LOST,
  aborted: RemapOutcome.ABORTED,
};

export const returnPaths: Record<ReturnPathWord, ReturnPath> = {
  channel: ReturnPath.CHANNEL,
  direct: ReturnPath.DIRECT,
};

export const hookOutcomeNumbers: Record<OfflineReport["outcome"], HookOutcome> = {
  done: HookOutcome.DONE,
  failed: HookOutcome.FAILED,
  "timed-out": HookOutcome.TIMED_OUT,
  unheard: HookOutcome.UNHEARD,
  "not-run": HookOutcome.NOT_RUN,
};

/** The program uses the protobuf names of error codes. A code that only one side has is a compile error. */
export const errorCodeNumbers: Record<ErrorCodeWord, ErrorCode> = (({ UNSPECIFIED: _, ...codes }) => codes)(ErrorCode);

/** The name for a number on the wire. Throws for 0 and for numbers that this version does not know. */
export function readEnum<Word extends string>(
  field: string,
  words: Readonly<Record<Word, number>>,
  value: number,
): Word {
  for (const word in words) if (words[word] === value) return word;
  throw new FieldFault(field, `one of ${Object.keys(words).join(", ")}`, value);
}

/** Like {@link readEnum}, but returns undefined for 0. */
export function readOptionalEnum<Word extends string>(
  field: string,
  words: Readonly<Record<Word, number>>,
  value: number,
): Word | undefined {
  return value === 0 ? undefined : readEnum(field, words, value);
}
