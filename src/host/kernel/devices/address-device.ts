/** A device that only has addresses, for a routing daemon to announce. */
import { KernelError } from "../kernel-error.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { findDevice } from "./device.ts";
import { ensureTunnel } from "./tunnel.ts";

/** An empty bridge comes last: it loses its carrier when udev sets its link-layer address, and FRR then withdraws its routes. */
const kinds: readonly string[] = ["dummy", "ifb", "bridge"];

/** An existing device keeps its kind, because the daemon would withdraw its addresses. @throws KernelError */
export function ensureAddressDevice(socket: NetlinkSocket, name: string): void {
  const found = findDevice(socket, name)?.kind;
  const candidates = found !== undefined && kinds.includes(found) ? [found] : kinds;
  for (const kind of candidates) {
    try {
      ensureTunnel(socket, { name }, { kind, data: [], matches: () => true });
      return;
    } catch (error) {
      if (kind === candidates.at(-1) || !(error instanceof KernelError && error.errno === "EOPNOTSUPP")) throw error;
    }
  }
}
