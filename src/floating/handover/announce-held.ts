/** Announces floating addresses in the mover's place, at the pace that the operator allows (SPEC X15). */
import { type LanRates, lanBudgets } from "../../core/failover/packet-budget.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { announcements } from "../../host/dataplane/packets/announcement.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import type { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import type { Clock } from "../../runtime/clock.ts";

interface AnnouncingParts {
  readonly socket: Pick<FrameSocket, "send">;
  readonly devices: readonly NetworkDevice[];
  readonly rates: LanRates;
  readonly clock: Pick<Clock, "monotonicMs" | "sleep">;
}

const retryMs = 100;

/** It can't be aborted, because it repairs an aborted drain. */
export async function announceHeld(
  held: readonly IpAddress[],
  { socket, devices, rates, clock }: AnnouncingParts,
): Promise<void> {
  const budget = lanBudgets(rates, () => clock.monotonicMs()).announcements;
  const { signal } = new AbortController();
  for (const { index, linkAddress, addresses } of devices) {
    const own = addresses.filter(({ address }) => linkAddress !== "" && held.includes(address));
    for (const frame of own.flatMap(({ address }) => announcements(address, linkAddress)))
      while (!budget.spend(index, {}, () => socket.send(frame, index))) await clock.sleep(retryMs, signal);
  }
}
