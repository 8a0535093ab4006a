/** What an operator should know before switching a host off, although it does not forbid that. */
import type { DrainStatus } from "../api/drain.ts";
import { counted } from "../api/units.ts";
import { partsOfPort } from "../flow/port.ts";
import type { HostFacts } from "./facts.ts";

export function outageNotice({ host, control }: HostFacts): string[] {
  if (control?.need !== "only" && control?.need !== "irreplaceable") return [];
  const role = control.need === "only" ? "the only control host" : "a control host that the others can't replace now";
  return [
    `${host} is ${role}. While it is off, clients are still served.`,
    "But commands and connection events stop, and only addresses on a LAN can fail over.",
  ];
}

/** {@link outageNotice} says what stops with the only control host, also if it keeps the shards. */
export function keptShardsNotice({ host, shards, control }: HostFacts): string[] {
  if (shards === undefined || shards.staying === 0 || control?.need === "only") return [];
  return [`No other member accepts shards, so ${host} keeps ${counted(shards.staying, "shard")}.`];
}

export function otherServersNotice({
  host,
  drainStatus,
}: {
  readonly host: string;
  readonly drainStatus?: Pick<DrainStatus, "otherServers"> | undefined;
}): string[] {
  const servers = (drainStatus?.otherServers ?? []).map(({ program, port, connections }) => {
    const unit = partsOfPort(port).protocol === "udp" ? "UDP flow" : "connection";
    return `${program || "a server"} at ${port} (${connections > 0 ? counted(connections, unit) : "short connections"})`;
  });
  if (servers.length === 0) return [];
  return [
    `Other clients still use the own addresses of ${host}: ${servers.join(", ")}. baton does not wait for them, and they fail when the host goes off.`,
  ];
}

/** A host can take an address over without a leader, and only its agent reports that. */
export function offlineNotice({ host, isOffline }: HostFacts): string[] {
  return isOffline ? [`The agent of ${host} is offline, so its host may hold an address that baton can't see.`] : [];
}
