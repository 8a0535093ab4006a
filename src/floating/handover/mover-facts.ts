/** Finds out whether keepalived could take an address over, here and at the peers. baton can't tell that of another mover. */

import { logCommand } from "../../core/api/log-command.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Fault } from "../../core/maintenance/facts.ts";
import type { Clock } from "../../runtime/clock.ts";
import { findKeepalived, readKeepalived } from "../keepalived/host-source.ts";
import { isConfiguredFor, runsVrrp } from "../keepalived/presence.ts";
import { readFaultyInstances } from "../keepalived/states.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { stoppedMoverAnswer } from "../planned/host-answers.ts";
import { HandoverFile } from "./record.ts";
import type { HandoverSettings } from "./settings.ts";

/** A peer repeats its answer twice a second. */
const answerAgeMaxMs = 1_500;

/** A host without `mover` may use any program, so only evidence of keepalived counts. */
function usesKeepalived(settings: HandoverSettings): boolean {
  if (settings.mover !== undefined) return false;
  return (
    runsVrrp() ||
    new HandoverFile(settings).read()?.ranVrrp === true ||
    isConfiguredFor(settings.served.map(({ address }) => address))
  );
}

export function findStoppedMover(settings: HandoverSettings): Fault | undefined {
  if (runsVrrp() || !usesKeepalived(settings)) return undefined;
  return {
    found: "keepalived does not run on this host, or has no VRRP instance",
    next: `run  systemctl enable --now keepalived  and read its log:  ${logCommand("keepalived")}`,
  };
}

/** Also finds an instance in the state FAULT. keepalived logs each call. */
export async function findMoverFault(
  settings: HandoverSettings,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<Fault | undefined> {
  if (settings.mover !== undefined || !runsVrrp()) return findStoppedMover(settings);
  const faulty = (await readFaultyInstances(clock, signal)) ?? [];
  const found = readKeepalived(findKeepalived()).addresses.find(
    ({ address, instance }) => faulty.includes(instance) && settings.served.some((each) => each.address === address),
  );
  return (
    found && {
      found: `keepalived's instance ${found.instance} is in the state FAULT on this host`,
      next: `repair the check or the interface that keepalived's log names:  ${logCommand("keepalived")}`,
    }
  );
}

/** The peers at which keepalived should run, and does not. */
export function findPeersWithoutMover(kernelReader: FloatingKernelReader, settings: HandoverSettings): IpAddress[] {
  const isStopped = (peer: IpAddress): boolean =>
    kernelReader.numbersOfPeer("answers", peer, answerAgeMaxMs).includes(stoppedMoverAnswer);
  const stopped = [...new Set(settings.served.flatMap(({ peers }) => peers))].filter(isStopped);
  return stopped.length > 0 && usesKeepalived(settings) ? stopped : [];
}

/** Finds an address whose peers are all drained or without keepalived. */
export function findStoppedPeersMover(
  kernelReader: FloatingKernelReader,
  settings: HandoverSettings,
): Fault | undefined {
  const stopped = new Set(findPeersWithoutMover(kernelReader, settings));
  if (stopped.size === 0) return undefined;
  for (const { address, peers } of settings.served) {
    const staying = peers.filter((peer) => !kernelReader.ofPeer("leaves", peer)?.size);
    if (staying.length > 0 && staying.every((peer) => stopped.has(peer)))
      return {
        found: `keepalived does not run at ${staying.join(", ")}, so no peer can take ${address} over`,
        next: "start it there",
      };
  }
  return undefined;
}
