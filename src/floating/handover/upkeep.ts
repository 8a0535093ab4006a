/** The agent's part in a handover. */

import type { HostSockets } from "../../host/connections/listeners.ts";
import { areInForce, haveFloors, holdTable, vrrpTable } from "../../host/dataplane/floating/vrrp-rules.ts";
import { listObjects } from "../../host/kernel/nftables/nft-objects.ts";
import type { Logger } from "../../runtime/log.ts";
import { failedCheck, readElection, setHoldRules, setVrrpRules } from "../movers/keepalived.ts";
import { DrainRequestFile } from "../planned/drain-request.ts";
import { HoldFile } from "./hold-file.ts";
import { floorsInForce } from "./own-servers.ts";
import { HandoverFile, isOfThisBoot } from "./record.ts";

type Directory = { readonly stateDirectory: string };

/**
 * Ends a handover that a reboot has undone. Restores the rules for keepalived after a reboot or a firewall has removed them, and
 * removes those that a saved firewall has loaded. Returns whether the rules have floors.
 */
export function keepHandover(directory: Directory, sockets: HostSockets): boolean {
  const file = new HandoverFile(directory);
  const found = file.read();
  if (found !== undefined && found.mover !== "commands" && !found.outlastsBoot && !isOfThisBoot(found)) file.remove();
  keepHolds(directory, sockets);
  const { chains } = listObjects(sockets.netfilter, vrrpTable);
  let hasRules = areInForce(chains);
  let hasFloors = hasRules && haveFloors(chains);
  if (!hasRules && chains.length > 0) setVrrpRules(false);
  // A command may change the file meanwhile. It does so before it changes the rules.
  for (;;) {
    const record = file.read();
    const needsRules = record?.mover === "keepalived";
    const floors = needsRules ? floorsInForce(sockets, record) : [];
    const needsFloors = floors.length > 0;
    if (hasRules === needsRules && hasFloors === needsFloors) return hasFloors;
    setVrrpRules(needsRules, floors);
    hasRules = needsRules;
    hasFloors = needsFloors;
  }
}

function keepHolds(directory: Directory, sockets: HostSockets): void {
  const { chains } = listObjects(sockets.netfilter, holdTable);
  const holds = new HoldFile(directory).read();
  if (holds.length > 0 ? !areInForce(chains) : chains.length > 0) setHoldRules(holds);
}

/**
 * Ends a drain whose peer has a failed check, unless a server is stopped here. The rules already allow the ordinary election, and
 * a running command has had time to end the drain itself.
 */
export function endFailedDrain(directory: Directory, sockets: HostSockets, log: Pick<Logger, "warn">): void {
  const file = new HandoverFile(directory);
  if (!file.read()?.floors?.length) return;
  const hasFloors = keepHandover(directory, sockets);
  if (!hasFloors || readElection().failure !== "old") return;
  file.remove();
  setVrrpRules(false);
  new DrainRequestFile(directory).withdraw();
  log.warn(`this host is no longer drained: ${failedCheck.found}`);
}
