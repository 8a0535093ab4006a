/** Judges the floating addresses of this host, for `baton status`, the console and the agent's metrics. */
import type { IpAddress } from "../core/flow/address.ts";
import { isInService, mayBeSwitchedOff, remedyOf } from "../core/maintenance/verdict.ts";
import { type Finding, moverAdvice } from "../core/status/findings.ts";
import type { Health } from "../core/status/judge.ts";
import { listed } from "../core/status/words.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import type { DatabaseWarning } from "./databases.ts";
import { entryOf } from "./draining.ts";
import { readClients, thisHost } from "./handover/client-facts.ts";
import { findPeersWithoutMover, findStoppedMover, findStoppedPeersMover } from "./handover/mover-facts.ts";
import { HandoverFile } from "./handover/record.ts";
import type { HandoverSettings } from "./handover/settings.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import { recentLosses, recentStallWarnings } from "./letting-go/loss-log.ts";
import type { Trouble } from "./peer-paths.ts";
import { type PeerView, troublesOf } from "./survey.ts";

export interface HealthSettings extends HandoverSettings {
  /** `served`, without the removed addresses that still drain. */
  readonly floating: readonly FloatingAddress[];
}

/** What the caller has read already. */
export interface HealthReadings {
  readonly surveyed: ReadonlyMap<IpAddress, readonly PeerView[]>;
  readonly databases: readonly DatabaseWarning[];
}

type TroublesById = Readonly<Record<string, readonly Trouble[]>>;

/** A host without a cluster is never failing. `hasStalledDisk`: the caller tests the disk in its own way. */
export function pairHealth(findings: readonly Finding[], hasStalledDisk = false): Health {
  return hasStalledDisk || findings.length > 0 ? "degraded" : "healthy";
}

/** All are warnings. */
export function floatingFindings(
  kernelReader: FloatingKernelReader,
  settings: HealthSettings,
  { surveyed, databases }: HealthReadings,
): Finding[] {
  const troubles: TroublesById = {
    "floating-peer": troublesOf(surveyed),
    "floating-unheld": unheld(kernelReader, settings, surveyed),
    ...verdictFaults(kernelReader, settings),
    "floating-database": databases,
    "floating-let-go": recentLosses(settings, settings.served),
    "floating-doubt": recentStallWarnings(settings, settings.served),
  };
  return Object.entries(troubles).flatMap(([id, some]) =>
    some.map(({ found, next }): Finding => ({ id, severity: "warning", text: found, next })),
  );
}

/** This host and the peers whose keepalived has stopped. */
export function hostsWithoutMover(kernelReader: FloatingKernelReader, settings: HealthSettings): string[] {
  return [...(findStoppedMover(settings) ? [thisHost] : []), ...findPeersWithoutMover(kernelReader, settings)];
}

/** A host that only serves or is drained has none. */
function verdictFaults(kernelReader: FloatingKernelReader, settings: HealthSettings): TroublesById {
  const facts = {
    host: thisHost,
    mover: findStoppedMover(settings),
    peersMover: findStoppedPeersMover(kernelReader, settings),
    clients: readClients(kernelReader, settings),
  };
  const reasons = [...isInService(facts).reasons, ...mayBeSwitchedOff(facts).reasons];
  const faults = new Map(reasons.filter(({ action }) => action !== "wait").map((reason) => [reason.text, reason]));
  return Object.fromEntries(
    Array.from(
      Map.groupBy(faults.values(), ({ cause }) => `floating-${cause}`),
      ([id, some]) => [id, some.map((reason) => ({ found: reason.text, next: remedyOf(reason) }))],
    ),
  );
}

function unheld(
  kernelReader: FloatingKernelReader,
  settings: HealthSettings,
  surveyed: HealthReadings["surveyed"],
): Trouble[] {
  const isHeld = (address: IpAddress): boolean =>
    surveyed.get(address)?.some(({ role }) => role === "holder") || kernelReader.holds(address);
  const addresses = settings.served
    .map(({ address }) => address)
    .filter((address) => !isHeld(address) && entryOf(address, settings.floating) !== undefined);
  if (addresses.length === 0) return [];
  const isDrained = new HandoverFile(settings).read()?.mover !== undefined;
  const found = `no host is known to hold ${listed(addresses)}`;
  return [{ found, next: isDrained ? "if no peer can take over:  baton resume" : moverAdvice }];
}
