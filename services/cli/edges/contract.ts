/** The checks of `baton edges test`. Only the check with `to` changes anything at the provider. */

import type { Driver } from "../../../src/coordinator/edges/driver.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import {
  type DriverOutcome,
  type DriverVerb,
  keptFlowsText,
  type Location,
  placeText,
  surveyMax,
} from "../../../src/core/remap/edges/driver-contract.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import { checkInstances, type Instance } from "./instances.ts";
import type { ContractResult } from "./result.ts";

export interface ContractTrial {
  readonly edge: string;
  readonly driver: Driver;
  readonly address: IpAddress | undefined;
  /** Private address of another machine, to which the address is moved for a moment. */
  readonly to: IpAddress | undefined;
  /** Those of the cluster. Empty if no coordinator has answered. */
  readonly instances: readonly Instance[];
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Reserved for documentation (RFC 5737), so no account has it. */
const nowhere = "192.0.2.254" as IpAddress;
const instance = "baton-test";
const arrivalMs = 120_000;
const lookMs = 1_000;

export async function* checkContract(trial: ContractTrial): AsyncGenerator<ContractResult, void, undefined> {
  const { edge, driver, address, to, signal } = trial;
  yield refused("locate refuses an unknown address", await driver.call("locate", { address: nowhere }, signal));
  const stray = await driver.call("move", { address: nowhere, instance, private: nowhere }, signal);
  yield refused("move refuses an unknown address", stray);
  if (address === undefined) return;
  const location = await driver.call("locate", { address }, signal);
  const isFound = "at" in location;
  yield { check: `locate finds ${address}`, ok: isFound, found: isFound ? placeText(location) : textOf(location) };
  if (!isFound) return;
  if (location.keepsFlows)
    yield { check: "the edge moves open connections", ok: false, found: keptFlowsText(edge, address) };
  const astray = await driver.call("move", { address, instance, private: nowhere }, signal);
  yield refused("move refuses an unknown machine", astray);
  const [home] = location.at;
  yield* await surveyed(trial, address, home);
  if (home === undefined) return;
  yield await moved(trial, address, home, "move accepts the present machine");
  if (to === undefined) return;
  yield await moved(trial, address, to, `move brings it to ${to}`);
  yield await moved(trial, address, home, `move brings it back to ${home}`);
}

async function surveyed(trial: ContractTrial, address: IpAddress, home?: IpAddress): Promise<ContractResult[]> {
  const { driver, to, instances, signal } = trial;
  const all = [home ?? [], to ?? [], ...instances.map(({ privateAddresses }) => privateAddresses)].flat();
  const found = await driver.call("locate", { address, survey: [...new Set(all)].slice(0, surveyMax) }, signal);
  if (!("at" in found)) return [{ check: "locate answers about the instances", ok: false, found: textOf(found) }];
  const asked = instances.filter(({ privateAddresses }) =>
    privateAddresses.every((own) => all.indexOf(own) < surveyMax),
  );
  return checkInstances(address, found, asked);
}

function refused(check: string, outcome: DriverOutcome<DriverVerb>): ContractResult {
  return { check, ok: "refused" in outcome, found: textOf(outcome) };
}

async function moved(trial: ContractTrial, address: IpAddress, to: IpAddress, check: string): Promise<ContractResult> {
  const { driver, clock, signal } = trial;
  const beganMs = clock.monotonicMs();
  const outcome = await driver.call("move", { address, instance, private: to }, signal);
  if (!("accepted" in outcome)) return { check, ok: false, found: textOf(outcome) };
  for (;;) {
    const found = await driver.call("locate", { address }, signal);
    const tookMs = clock.monotonicMs() - beganMs;
    if (isAt(found, to)) return { check, ok: true, found: `confirmed after ${(tookMs / 1_000).toFixed(1)} s` };
    if (tookMs >= arrivalMs) return { check, ok: false, found: `after ${arrivalMs / 1_000} s: ${textOf(found)}` };
    await clock.sleep("retryAfterMs" in found ? found.retryAfterMs : lookMs, signal);
  }
}

function isAt(found: DriverOutcome<"locate">, own: IpAddress): found is Location {
  return "at" in found && found.at.includes(own);
}

function textOf(outcome: DriverOutcome<DriverVerb>): string {
  if ("failed" in outcome) return outcome.failed;
  return "refused" in outcome ? `refused: ${outcome.refused}` : `it answered ${JSON.stringify(outcome)}`;
}
