/** Removes from the kernel what baton has added for floating addresses. */

import { join } from "node:path";
import { addressFamilies } from "../core/flow/address.ts";
import { removeLeftKeepAlives } from "../host/connections/keep-alives.ts";
import { removeArpTable } from "../host/dataplane/floating/arp-rules.ts";
import { fastTable } from "../host/dataplane/floating/fast-path.ts";
import { removeHoldTable, removeReclaimTable, removeVrrpTable } from "../host/dataplane/floating/vrrp-rules.ts";
import { removeGate } from "../host/dataplane/nft/boot-gate.ts";
import { defaultMarks } from "../host/dataplane/nft/mark.ts";
import { drainHookFile } from "../host/hooks/drain-hook.ts";
import { listDevices } from "../host/kernel/devices/device.ts";
import { removeTunnelFilter } from "../host/kernel/devices/tunnel-filter.ts";
import { Nftables } from "../host/kernel/nftables/nftables.ts";
import { openRouteSocket } from "../host/kernel/routing/rtnetlink.ts";
import { SavedSysctls } from "../host/kernel/sysctl.ts";
import { removeBootFile } from "../runtime/boot-file.ts";
import { evidencePath } from "./clients/evidence-file.ts";
import type { FloatingConfig } from "./config.ts";
import { countsPath } from "./counting/counts-file.ts";
import { HoldFile } from "./handover/hold-file.ts";
import { HandoverFile } from "./handover/record.ts";
import { historyPath } from "./history/history-file.ts";
import { lossLogFile } from "./letting-go/loss-log.ts";
import { DrainRequestFile } from "./planned/drain-request.ts";
import { InquiryFile } from "./planned/inquiry.ts";
import { plansFile } from "./planned/plans.ts";
import { ChangesFile } from "./ports/changes-file.ts";
import { applyRouting } from "./routing.ts";
import { removeTable } from "./tables.ts";
import { removeTunnels } from "./tunnels.ts";

export const sysctlFile = ({ stateDirectory }: Pick<FloatingConfig, "stateDirectory">): string =>
  join(stateDirectory, "floating-sysctls.json");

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
  // The next two commands may fail harmlessly, if the kernel has no such table or family.
  nftables.run(`delete table ${fastTable}\n`);
  nftables.run(removeArpTable);
  nftables.apply(addressFamilies.map(removeTable).join("") + (leavesGate ? "" : removeGate));
  new HandoverFile(config).remove();
  new HoldFile(config).write([]);
  nftables.apply(removeVrrpTable + removeReclaimTable + removeHoldTable);
  applyRouting(routes, { addresses: [], peers: [], served: [], marks: defaultMarks });
  removeLeftKeepAlives();
  removeTunnels(routes, listDevices(routes), []);
  removeTunnelFilter(routes, "floating");
  new SavedSysctls(sysctlFile(config), onSysctlsLost).restore();
  for (const file of [
    historyPath(config),
    countsPath(config),
    evidencePath(config),
    lossLogFile(config),
    lossLogFile(config, "doubts"),
    plansFile(config),
    drainHookFile(config),
    new ChangesFile(config).path,
    new InquiryFile(config).path,
    new DrainRequestFile(config).path,
  ])
    removeBootFile(file);
  removeBootFile(sysctlFile(config));
}
