/** Drains this host's floating addresses. */

import { overridesOf } from "../../../src/core/api/overrides.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { untestedMove } from "../../../src/core/maintenance/dry-run.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { Handover } from "../../../src/floating/handover/handover.ts";
import { findObstacles, findUnstartedAgent } from "../../../src/floating/handover/obstacles.ts";
import type { Overrides } from "../../../src/floating/handover/settings.ts";
import { drainHost, expectReady, findRefusal } from "../../../src/floating/handover/steps.ts";
import { backupScriptsOf } from "../../../src/floating/keepalived/instances.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import type { Trouble } from "../../../src/floating/peer-paths.ts";
import { countNotKept, forecastDrain } from "../../../src/floating/ports/forecast.ts";
import { watchLimitMs } from "../../../src/floating/quiet-clients/watch-time.ts";
import { findScreeningWarnings } from "../../../src/floating/screening.ts";
import { findTrackingShortage } from "../../../src/host/connections/tracking-room.ts";
import { CommandDeadline } from "../command-deadline.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { prepareForOwnLogin } from "../own-login.ts";
import { failAtClosedPipe, outliveTerminal } from "../process-end.ts";
import type { Shell } from "../shell.ts";
import type { Alongside } from "./alongside.ts";
import { callerOf, expectReader, resumeIfKilled } from "./drain-caller.ts";
import { checkDrainOptions, type DrainOptions, waitsPastDeadline } from "./drain-options.ts";
import { previewJson, previewLines } from "./drain-preview.ts";
import { followDrain } from "./follow-drain.ts";
import { findDrainPorts } from "./found-ports.ts";
import type { FloatingOptions } from "./host-config.ts";
import { fateOfLogin } from "./login-fate.ts";

interface Options extends DrainOptions, Overrides, FloatingOptions {
  readonly dryRun?: true;
  readonly atShutdown?: true;
  /** Otherwise the host stays drained until it is resumed. */
  readonly endsAtReboot?: true;
  readonly alongside?: Alongside | undefined;
  readonly leftOut?: readonly IpAddress[];
}

/** The time that the handover gets, however short the deadline is. */
const handoverMinMs = { plain: 10_000, patient: 30_000 } as const;

export async function drain(shell: Shell, options: Options): Promise<ExitCode> {
  const { terminal, clock } = shell;
  const beganMs = clock.monotonicMs();
  failAtClosedPipe();
  checkDrainOptions(options);
  const config = await findDrainPorts(shell, options);
  const served = config.served.filter(({ address }) => !options.leftOut?.includes(address));
  const settings = {
    ...config,
    atShutdown: options.atShutdown,
    outlastsBoot: !options.atShutdown && !options.endsAtReboot,
    ...overridesOf(options),
    check: options.check,
    dryRun: options.dryRun,
  };
  const caller = callerOf(shell, options);
  const warn = (troubles: readonly Trouble[]): void => {
    for (const { found, next } of troubles) terminal.note(`warning: ${found}\nnext: ${next}`);
  };
  using limit = new CommandDeadline(shell, handoverDeadlineOf(options));
  limit.start("try again with a longer --deadline", "the deadline has passed before the handover was complete");
  using kernelReader = new FloatingKernelReader();
  using handover = new Handover({ ...settings, served }, limit.shell);
  const held = handover.held();
  // At shutdown the addresses move first, because counting takes time on a busy host.
  if (!options.atShutdown) {
    const forecasts = forecastDrain(kernelReader, config.foreseen, held);
    const notifyScripts = held.length > 0 ? backupScriptsOf(handover.mover.instances()) : [];
    if (options.json && options.dryRun)
      terminal.json({
        dryRun: true,
        addresses: previewJson(forecasts),
        notifyScripts,
        untested: held.length > 0 ? [untestedMove] : [],
      });
    else for (const line of previewLines(forecasts, notifyScripts, options)) caller.say(line);
    const shortage = findTrackingShortage("floating");
    if (shortage !== undefined) warn([shortage]);
  }
  const obstacles = findObstacles(kernelReader, settings);
  const refusal = findRefusal(
    { handover: obstacles.find(({ refuses }) => refuses) ?? findUnstartedAgent(config) },
    caller,
  );
  if (refusal !== undefined) throw caller.errorOf("refused", refusal);
  warn(obstacles);
  // At shutdown the time is short, and nobody can act on these warnings.
  if (!options.atShutdown)
    warn([...findDatabaseWarnings(kernelReader, config.served), ...findScreeningWarnings(kernelReader, served)]);
  const endsOwnLogin = prepareForOwnLogin(shell, (login) => fateOfLogin(login, config.foreseen, options));
  if (options.dryRun) {
    await expectReady(handover, caller);
    if (!options.json && held.length > 0) caller.say(untestedMove);
    if (!options.json) caller.say("This dry run has changed nothing.");
    return exitCodes.done;
  }
  await drainHost(handover, {
    ...caller,
    // sudo or systemd may kill this process when its login ends.
    outlastsCommand: endsOwnLogin || settings.outlastsBoot,
    guard: () => resumeIfKilled(options),
    watchLimitMs: () => udpWatchLimitMs(options, clock.monotonicMs() - beganMs),
    onReady() {
      outliveTerminal();
      return options.alongside?.move();
    },
    untilFree(watch) {
      limit[Symbol.dispose]();
      // The time for this count must not delay the deadline.
      const notKept = countNotKept(kernelReader, held);
      const { deadline } = options;
      const rest = deadline === undefined ? {} : { deadline: Math.max(0, beganMs + deadline - clock.monotonicMs()) };
      return followDrain(
        shell,
        config,
        served,
        { ...options, ...rest, notKept, isSuperseded: () => handover.isSuperseded },
        () => {
          if (!endsOwnLogin) expectReader(options);
          return options.alongside?.check().then(watch) ?? watch();
        },
      );
    },
  });
  return exitCodes.done;
}

/**
 * A cut needs the move first, and scripts give `baton floating drain` a short deadline to move the addresses without a wait. So both
 * get more time. At shutdown the limit is systemd's.
 */
function handoverDeadlineOf(options: Options): Pick<DrainOptions, "deadline" | "onDeadline"> {
  const { deadline, onDeadline, atShutdown, endsAtReboot } = options;
  if (deadline === undefined || atShutdown || waitsPastDeadline(options)) return {};
  return {
    deadline: Math.max(deadline, onDeadline === "cut" || endsAtReboot ? handoverMinMs.patient : handoverMinMs.plain),
    onDeadline: "fail",
  };
}

/** A shutdown would cut the flows soon anyway. */
function udpWatchLimitMs(options: Options, passedMs: number): number {
  const { deadline, atShutdown } = options;
  if (atShutdown) return 0;
  return watchLimitMs(deadline === undefined || waitsPastDeadline(options) ? undefined : deadline - passedMs);
}
