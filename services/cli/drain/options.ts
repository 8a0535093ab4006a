/** The options of `baton drain` and `baton resume`. */
import type { Check } from "../../../src/core/api/check.ts";
import type { IgnorableCause } from "../../../src/core/api/maintenance.ts";
import type { Overrides } from "../../../src/floating/handover/settings.ts";
import type { DrainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import type { CommonOptions } from "../shell.ts";

export interface HostOptions extends CommonOptions, FloatingOptions, DrainOptions, Overrides {
  readonly to?: readonly string[];
  readonly check?: readonly Check[];
  readonly ignore?: readonly IgnorableCause[];
  readonly skipChecks?: true;
  readonly skipSegmentProof?: true;
  readonly dryRun?: true;
}
