/** The checks of `baton doctor` for an agent with floating addresses. */

import { type FloatingConfig, floatingConfigSchema } from "../../../src/floating/config.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { findObstacles } from "../../../src/floating/handover/obstacles.ts";
import { findKeepalived } from "../../../src/floating/keepalived/host-source.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { recentLosses } from "../../../src/floating/letting-go/loss-log.ts";
import type { Obstacle } from "../../../src/floating/movers/mover.ts";
import { findOwnConnections } from "../../../src/floating/own-connections.ts";
import { findPortRisks } from "../../../src/floating/ports/undecided.ts";
import { findScreeningWarnings } from "../../../src/floating/screening.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { loadConfig } from "../../../src/runtime/config.ts";
import { hookTroubleAtShutdown } from "../shutdown/obstacle.ts";
import { readShutdownLimit } from "../shutdown/units.ts";
import type { CheckResult } from "./check.ts";
import { checkKeepalived } from "./keepalived.ts";

export function checkFloating(file: string): CheckResult[] {
  const loaded = loadConfig(floatingConfigSchema, file, process.env);
  if (!loaded.ok)
    return [{ name: "agent configuration", state: "failed", found: loaded.errors.join("; "), next: `correct ${file}` }];
  return [
    { name: "agent configuration", state: "ok", found: file },
    ...checkPeers(loaded.value.floating, loaded.value, file),
    ...checkShutdownHook(loaded.value),
  ];
}

export function checkShutdownHook(config: Pick<FloatingConfig, "drainHook">): CheckResult[] {
  const troubles = readShutdownLimit() === "off" ? [] : hookTroubleAtShutdown(config);
  return troubles.map((trouble) => ({ name: "drain at shutdown", state: "limited", ...trouble }));
}

export function checkPeers(
  addresses: readonly FloatingAddress[],
  config: Pick<FloatingConfig, "stateDirectory" | "mover"> & { readonly coordinators?: readonly unknown[] },
  file: string,
): CheckResult[] {
  const name = "floating peers";
  try {
    using kernelReader = new FloatingKernelReader();
    const troubles = troublesOf(surveyPeers(kernelReader, addresses));
    const databases = findDatabaseWarnings(kernelReader, addresses).map(
      ({ found, next }): CheckResult => ({ name: "floating databases", state: "failed", found, next }),
    );
    const losses = recentLosses(config, addresses).map(
      ({ found, next }): CheckResult => ({ name: "floating connections", state: "failed", found, next }),
    );
    const others = [...databases, ...losses, ...checkKeepalived(addresses, (address) => kernelReader.holds(address))];
    for (const trouble of config.coordinators ? findOwnConnections(addresses) : [])
      others.push({ name: "own connections", state: "limited", ...trouble });
    for (const trouble of findScreeningWarnings(kernelReader, addresses))
      others.push({ name: "floating UDP flows", state: "limited", ...trouble });
    for (const trouble of findPortRisks(kernelReader, addresses, file))
      others.push({ name: "floating ports", state: "limited", ...trouble });
    const drainsAtShutdown = readShutdownLimit() !== "off";
    const drain = drainsAtShutdown ? "drain at shutdown" : "floating drain";
    const obstacles = addresses.length > 0 ? findObstacles(kernelReader, { ...config, served: addresses }) : [];
    others.push(...obstacleChecks(drain, obstacles, drainsAtShutdown || findKeepalived().length > 0));
    if (troubles.length === 0) return [{ name, state: "ok", found: "all return test packets of full size" }, ...others];
    return [...troubles.map((trouble): CheckResult => ({ name, state: "failed", ...trouble })), ...others];
  } catch (error) {
    const found = error instanceof Error ? error.message : String(error);
    return [{ name, state: "unknown", found, next: "run baton doctor as root" }];
  }
}

/** A host without keepalived or commands may never drain. Then it needs no mover. */
export function obstacleChecks(name: string, obstacles: readonly Obstacle[], needsMover: boolean): CheckResult[] {
  return obstacles
    .filter(({ isMoverAbsent }) => needsMover || !isMoverAbsent)
    .map(({ found, next }) => ({ name, state: "limited", found, next }));
}
