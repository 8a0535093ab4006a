/** Reads the options of a drain or a resume. The command, the library and gRPC all pass theirs through this reader. */
import { type DrainHostRequest, deadlineActions } from "../../../core/api/maintenance.ts";
import {
  type IgnoreWord,
  ignoreWordForms,
  type Overrides,
  parseIgnoreWord,
  withOverrides,
} from "../../../core/api/overrides.ts";
import { checks, policyFlag, portRanges } from "./policy.ts";
import {
  duration,
  flag,
  guardedFields,
  listOf,
  oneOf,
  type Reader,
  refuse,
  required,
  text,
  timeLimit,
} from "./values.ts";

type Given = Omit<DrainHostRequest, "ignore"> & { readonly ignore?: readonly IgnoreWord[] };

export const hostRequest: Reader<DrainHostRequest> = (field, value) =>
  withoutPairOverrides(withOverrides(givenRequest(field, value)));

/** An instance's drain takes the words of a pair too, because one command may drain both. */
export function withoutPairOverrides<T extends Overrides>({ ignoreChecks: _, ...rest }: T): Omit<T, "ignoreChecks"> {
  return rest;
}

/** A program may pass the rest of its own time, which can be a fraction, negative or infinite. */
const deadline: Reader<number | undefined> = (field, value) => {
  const ms = timeLimit(field, value);
  return ms === undefined ? undefined : Math.min(Math.max(0, Math.ceil(ms)), Number.MAX_SAFE_INTEGER);
};

/**
 * A resume takes the options of a drain too, so that a program can give both the same object. Every other name is refused: a
 * misspelt `dryRun` would drain the host.
 */
const givenRequest: Reader<Given> = guardedFields<Given>(
  {
    instance: required(text),
    to: listOf(text),
    deadlineMs: deadline,
    onDeadline: oneOf(deadlineActions),
    cutOverMs: duration,
    closeIdleMs: duration,
    checks,
    skipChecks: policyFlag,
    skipSegmentProof: policyFlag,
    ignore: listOf(
      (field, value) => parseIgnoreWord(text(field, value) ?? "") ?? refuse(field, ignoreWordForms, value),
    ),
    ignorePorts: portRanges,
    dryRun: flag,
  },
  () => true,
);
