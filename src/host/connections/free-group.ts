/** Finds an nflog group for a temporary table. Several processes of a host may have such tables at once. */
import { cutGroups } from "../dataplane/nft/cut-table.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import { NflogSubscription } from "../kernel/nftables/nflog.ts";
import type { LoggedPacket } from "../kernel/nftables/nflog-source.ts";

/** Subscribes to the first group that nobody uses, and returns it. @throws KernelError */
export async function subscribeToFreeGroup(
  purpose: string,
  onPacket: (headers: Uint8Array) => void,
  fail: (error: Error) => void,
  resources: AsyncDisposableStack,
): Promise<number> {
  const handle = (packets: readonly LoggedPacket[]): void => {
    for (const { payload } of packets) onPacket(payload);
  };
  for (let group: number = cutGroups.first; group < cutGroups.first + cutGroups.count; group++) {
    try {
      resources.use(await NflogSubscription.open({ groups: [group], handle, fail }));
      return group;
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === "EBUSY")) throw error;
    }
  }
  throw new KernelError(purpose, "EBUSY", `${cutGroups.count} other cuts are running on this host`);
}
