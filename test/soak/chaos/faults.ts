/** Carries out a fault of the plan in a lab, and repairs it. */
import { setTimeout as delay } from "node:timers/promises";
import type { OpenLab } from "../../../services/lab/directory.ts";
import { hostOf, serviceOf, setCut } from "../../../services/lab/lab.ts";
import { killService, pauseService, resumeService, startService, stopService } from "../../../services/lab/services.ts";
import type { Fault } from "./plan.ts";

type Action = (lab: OpenLab, victims: readonly string[], signal: AbortSignal) => void | Promise<void>;

const onService =
  (act: typeof killService | typeof startService): Action =>
  (lab, [name = ""], signal) =>
    act(lab, serviceOf(lab, name), signal);

const onLink =
  (isCut: boolean): Action =>
  (lab, [one = "", other = ""]) =>
    setCut(lab, hostOf(lab, one), hostOf(lab, other), isCut);

const actions: Readonly<Record<Fault["kind"], { readonly cause: Action; readonly repair: Action }>> = {
  kill: { cause: onService(killService), repair: onService(startService) },
  stop: { cause: onService(stopService), repair: onService(startService) },
  pause: { cause: onService(pauseService), repair: onService(resumeService) },
  cut: { cause: onLink(true), repair: onLink(false) },
};

/** Resolves after the repair. A restarted service is not ready yet. */
export async function inflict(lab: OpenLab, fault: Fault, signal: AbortSignal): Promise<void> {
  const { cause, repair } = actions[fault.kind];
  await delay(fault.delayMs);
  await cause(lab, fault.victims, signal);
  await delay(fault.durationMs);
  await repair(lab, fault.victims, signal);
}
