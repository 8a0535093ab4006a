/** Reads the options of a drain or a resume. The command, the library and gRPC all pass theirs through this reader. */
import { type DrainHostRequest, deadlineActions, ignorableCauses } from "../../../core/api/maintenance.ts";
import { checks, policyFlag, portRanges } from "./policy.ts";
import { duration, flag, guardedFields, listOf, oneOf, type Reader, required, text } from "./values.ts";

/**
 * A resume takes the options of a drain too, so that a program can give both the same object. Every other name is refused: a
 * misspelt `dryRun` would drain the host.
 */
export const hostRequest: Reader<DrainHostRequest> = guardedFields<DrainHostRequest>(
  {
    instance: required(text),
    to: listOf(text),
    deadlineMs: duration,
    onDeadline: oneOf(deadlineActions),
    cutOverMs: duration,
    closeIdleMs: duration,
    checks,
    skipChecks: policyFlag,
    skipSegmentProof: policyFlag,
    ignore: listOf(oneOf(ignorableCauses)),
    ignorePorts: portRanges,
    dryRun: flag,
  },
  () => true,
);
