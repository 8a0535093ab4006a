/** Finds the UDP servers whose clients baton keeps, but does not know between planned drains. */
import { type HostListener, sorterOf } from "../../host/connections/listeners.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";

/** DNS and DHCP have no lasting flows. */
const flowlessPorts = [53, 67, 547];
/** It lies in the range from which the kernel chooses the ports of clients. */
const wireGuardPort = 51_820;

/** A socket that may only send or ask counts if it names the address, or if the address's list of ports has it. */
export function sessionServersOf(entry: FloatingAddress, listeners: readonly HostListener[]): HostListener[] {
  if (entry.keep !== "planned") return [];
  const { configured, needingClients } = sorterOf(listeners)({ address: entry.address, isPublic: true });
  const meant = needingClients.filter(
    ({ address, port }) => entry.ports !== undefined || address === entry.address || port === wireGuardPort,
  );
  return [...configured, ...meant].filter(
    ({ protocol, port }) => protocol === "udp" && !flowlessPorts.includes(port) && isFollowed(entry, "udp", port),
  );
}
