/** The agent's part in a handover. */

import type { HostSockets } from "../../host/connections/listeners.ts";
import { areInForce, haveFloors, holdTable, vrrpTable } from "../../host/dataplane/floating/vrrp-rules.ts";
import { listObjects } from "../../host/kernel/nftables/nft-objects.ts";
import type { Logger } from "../../runtime/log.ts";
import { mirrorOf } from "../../runtime/small-files.ts";
import { failedCheck, readElection, setHoldRules, setVrrpRules } from "../movers/keepalived.ts";
import { DrainRequestFile } from "../planned/drain-request.ts";
import { HoldFile } from "./hold-file.ts";
import { floorsInForce } from "./own-servers.ts";
import { HandoverFile, isOfThisBoot } from "./record.ts";

type Directory = { readonly stateDirectory: string };

/** Gets an error of the work that continues after the call has returned. */
type OnFailure = (error: unknown) => void;

interface VrrpRules {
  readonly hasRules: boolean;
  readonly hasFloors: boolean;
}

/**
 * Ends a handover that a reboot has undone. Restores the rules for keepalived after a reboot or a firewall has removed them, and
 * removes those that a saved firewall has loaded. Returns whether the rules have floors.
 */
export function keepHandover(directory: Directory, sockets: HostSockets, onFailure: OnFailure): boolean {
  const file = new HandoverFile(directory);
  const found = file.read();
  if (found !== undefined && found.mover !== "commands" && !found.outlastsBoot && !isOfThisBoot(found)) file.remove();
  keepHolds(directory, sockets, onFailure);
  const { chains } = listObjects(sockets.netfilter, vrrpTable);
  const hasRules = areInForce(chains);
  if (!hasRules && chains.length > 0) setVrrpRules(false);
  const wanted = (): VrrpRules & { readonly floors: ReturnType<typeof floorsInForce> } => {
    const record = file.read();
    const floors = record?.mover === "keepalived" ? floorsInForce(sockets, record) : [];
    return { hasRules: record?.mover === "keepalived", hasFloors: floors.length > 0, floors };
  };
  // A command may change the file meanwhile. It does so before it changes the rules.
  const mend = (present: VrrpRules): void =>
    afterReading(file.path, onFailure, () => {
      const next = wanted();
      if (areSame(present, next)) return;
      setVrrpRules(next.hasRules, next.floors);
      mend(next);
    });
  const present = { hasRules, hasFloors: hasRules && haveFloors(chains) };
  const first = wanted();
  if (!areSame(present, first)) mend(present);
  return first.hasFloors;
}

function areSame(one: VrrpRules, other: VrrpRules): boolean {
  return one.hasRules === other.hasRules && one.hasFloors === other.hasFloors;
}

function keepHolds(directory: Directory, sockets: HostSockets, onFailure: OnFailure): void {
  const { chains } = listObjects(sockets.netfilter, holdTable);
  const file = new HoldFile(directory);
  const areWrong = (): boolean => (file.read().length > 0 ? !areInForce(chains) : chains.length > 0);
  if (areWrong()) afterReading(file.path, onFailure, () => (areWrong() ? setHoldRules(file.read()) : undefined));
}

/** The agent's mirror may still lack what a command has just written. The agent must not undo that command's rules. */
function afterReading(path: string, onFailure: OnFailure, work: () => void): void {
  const reading = mirrorOf(path)?.reread(path);
  if (reading === undefined) work();
  else reading.then(work).catch(onFailure);
}

/**
 * Ends a drain whose peer has a failed check, unless a server is stopped here. The rules already allow the ordinary election, and
 * a running command has had time to end the drain itself.
 */
export function endFailedDrain(directory: Directory, sockets: HostSockets, log: Pick<Logger, "warn">): void {
  const file = new HandoverFile(directory);
  if (!file.read()?.floors?.length) return;
  const onFailure: OnFailure = (error) => log.warn({ error }, "could not restore the rules for keepalived");
  const hasFloors = keepHandover(directory, sockets, onFailure);
  if (!hasFloors || readElection().failure !== "old") return;
  file.remove();
  setVrrpRules(false);
  new DrainRequestFile(directory).withdraw();
  log.warn(`this host is no longer drained: ${failedCheck.found}`);
}
