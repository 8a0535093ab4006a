/** The agent's part in a handover. */
import { areInForce, vrrpTable } from "../../host/dataplane/floating/vrrp-rules.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { listObjects } from "../../host/kernel/nftables/nft-objects.ts";
import type { Logger } from "../../runtime/log.ts";
import { failedCheck, readElection, setVrrpRules } from "../movers/keepalived.ts";
import { DrainRequestFile } from "../planned/drain-request.ts";
import { HandoverFile, isOfThisBoot } from "./record.ts";

/**
 * Ends a handover that a reboot has undone. Restores the rules for keepalived after a firewall has removed them, and removes
 * those that a saved firewall has loaded.
 */
export function keepHandover(directory: { readonly stateDirectory: string }, netfilter: NetlinkSocket): void {
  const file = new HandoverFile(directory);
  const record = file.read();
  if (record !== undefined && record.mover !== "commands" && !isOfThisBoot(record)) file.remove();
  // A command may change the file meanwhile. It does so before it changes the rules.
  const { chains } = listObjects(netfilter, vrrpTable);
  let hasRules = areInForce(chains);
  if (!hasRules && chains.length > 0) setVrrpRules(false);
  while (hasRules !== (file.read()?.mover === "keepalived")) {
    hasRules = !hasRules;
    setVrrpRules(hasRules, file.read()?.floors);
  }
}

/**
 * Ends a drain whose peer has a failed check. The rules already allow the ordinary election, and a running `baton floating drain`
 * has had time to end the drain itself.
 */
export function endFailedDrain(directory: { readonly stateDirectory: string }, log: Pick<Logger, "warn">): void {
  const file = new HandoverFile(directory);
  if (!file.read()?.floors?.length || readElection().failure !== "old") return;
  file.remove();
  setVrrpRules(false);
  new DrainRequestFile(directory).withdraw();
  log.warn(`this host is no longer drained: ${failedCheck.found}`);
}
