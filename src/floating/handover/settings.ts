/** The options and the configuration of a handover. */
import type { Check } from "../../core/api/check.ts";
import type { Overrides as Accepted } from "../../core/api/overrides.ts";
import type { LanRates } from "../../core/failover/packet-budget.ts";
import type { TestConnectionSettings } from "../../host/test-connections/port-tester.ts";
import type { MoverCommands } from "../movers/commands.ts";
import type { QuietSettings } from "../quiet-clients/quiet-clients.ts";
import type { CheckSettings } from "./checks.ts";

/** What the operator demands or accepts of a peer. */
export interface Overrides extends Accepted {
  readonly check?: readonly Check[] | undefined;
}

export interface HandoverSettings extends LanRates, Overrides, TestConnectionSettings, CheckSettings, QuietSettings {
  /** The peers are asked, but do not prepare. */
  readonly dryRun?: boolean | undefined;
  readonly mover?: MoverCommands | undefined;
  readonly atShutdown?: boolean | undefined;
  /** The host stays drained after a reboot. */
  readonly outlastsBoot?: boolean | undefined;
}
