/** Ends the connections of a floating address, and removes from the kernel what baton has added for such addresses. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { addressFamilies, familyOf } from "../core/flow/address.ts";
import { fastTable } from "../host/dataplane/floating/fast-path.ts";
import { floatingTable, udpSet } from "../host/dataplane/floating/layout.ts";
import { removeGate } from "../host/dataplane/nft/boot-gate.ts";
import { defaultMarks } from "../host/dataplane/nft/mark.ts";
import { deleteConntrack } from "../host/kernel/conntrack/conntrack.ts";
import { listDevices } from "../host/kernel/devices/device.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { destroyTcpSocket } from "../host/kernel/sockets/sock-diag.ts";
import { SavedSysctls } from "../host/kernel/sysctl.ts";
import type { Census, Connections } from "./census.ts";
import type { FloatingConfig } from "./config.ts";
import { applyRouting } from "./routing.ts";
import { removeTable, udpElement } from "./tables.ts";
import { removeTunnels } from "./tunnels.ts";

export const sysctlFile = ({ stateDirectory }: Pick<FloatingConfig, "stateDirectory">): string =>
  join(stateDirectory, "floating-sysctls.json");

/** Resets the sockets. Other clients reach the holder with their next packet. Returns false if the kernel can't reset. */
export function cutConnections(census: Census, { sockets, translated, udp }: Connections): boolean {
  const outcomes = sockets.map((socket) => destroyTcpSocket(census.diag, socket));
  for (const record of translated) deleteConntrack(census.netfilter, record);
  if (udp[0] !== undefined) {
    using nftables = new Nftables();
    const set = `${floatingTable(familyOf(udp[0].address))} ${udpSet} { ${udp.map(udpElement).join(", ")} }`;
    // A flow may have expired meanwhile, and deleting a missing element fails.
    run(nftables, `add element ${set}\ndelete element ${set}\n`);
  }
  return !outcomes.includes("unsupported");
}

/**
 * Removes the file of the sysctls last, so that an interrupted removal can be repeated.
 * @throws KernelError, or Error with nft's message
 */
export function removeFloating(
  config: Pick<FloatingConfig, "stateDirectory">,
  onSysctlsLost: (message: string) => void,
  { leavesGate = false }: { readonly leavesGate?: boolean } = {},
): void {
  using nftables = new Nftables();
  using routes = openRouteSocket();
  // This fails if the kernel has no such table.
  nftables.run(`delete table ${fastTable}\n`);
  run(nftables, addressFamilies.map(removeTable).join("") + (leavesGate ? "" : removeGate));
  applyRouting(routes, { addresses: [], peers: [], marks: defaultMarks });
  removeTunnels(routes, listDevices(routes), []);
  new SavedSysctls(sysctlFile(config), onSysctlsLost).restore();
  rmSync(sysctlFile(config), { force: true });
}

function run(nftables: Nftables, commands: string): void {
  const outcome = nftables.run(commands);
  if (!outcome.ok) throw new Error(`nftables refused: ${outcome.message}`);
}
