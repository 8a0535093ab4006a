/** The options and the configuration of a handover. */
import type { Check } from "../../core/api/check.ts";
import type { IgnorableCause } from "../../core/api/maintenance.ts";
import type { LanRates } from "../../core/failover/packet-budget.ts";
import type { PortRange } from "../../core/flow/port-range.ts";
import type { TestConnectionSettings } from "../../host/test-connections/port-tester.ts";
import type { MoverCommands } from "../movers/commands.ts";
import type { QuietSettings } from "../quiet-clients/quiet-clients.ts";
import type { CheckSettings } from "./checks.ts";

/** What the operator demands or accepts of a peer. */
export interface Overrides {
  /** The peer need not listen at these ports. */
  readonly ignorePorts?: readonly PortRange[] | undefined;
  /** A failed check of the peer's keepalived may have lowered the peer's priority. */
  readonly ignoreChecks?: boolean | undefined;
  readonly ignore?: readonly IgnorableCause[] | undefined;
  readonly check?: readonly Check[] | undefined;
  readonly skipChecks?: boolean | undefined;
}

export interface HandoverSettings extends LanRates, Overrides, TestConnectionSettings, CheckSettings, QuietSettings {
  /** The peers are asked, but do not prepare. */
  readonly dryRun?: boolean | undefined;
  readonly mover?: MoverCommands | undefined;
  readonly atShutdown?: boolean | undefined;
  /** The host stays drained after a reboot. */
  readonly outlastsBoot?: boolean | undefined;
}
