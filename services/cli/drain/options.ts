/** The options of `baton drain` and `baton resume`. */
import type { Overrides } from "../../../src/floating/handover/handover.ts";
import type { DrainOptions } from "../floating/drain-options.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import type { CommonOptions } from "../shell.ts";

export interface HostOptions extends CommonOptions, FloatingOptions, DrainOptions, Overrides {
  readonly to?: readonly string[];
  readonly dryRun?: true;
}
