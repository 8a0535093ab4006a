/** The state of the floating addresses as this host's kernel knows it. The agent and the command line both read it. */

import { logCommand } from "../core/api/log-command.ts";
import { familyOf, type IpAddress } from "../core/flow/address.ts";
import { type FloatingAddress, type PeerPath, peersOf } from "../host/dataplane/floating/layout.ts";
import { tunnelTraffic } from "../host/dataplane/floating/tunnel.ts";
import { findNeighbour } from "../host/kernel/routing/neighbour.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import { pathToPeer, type Trouble } from "./peer-paths.ts";
import { readHostNetwork } from "./peers.ts";

export interface PeerView {
  readonly address: IpAddress;
  /** `busy`: the peer has connections of the address, or has not reported lately. */
  readonly role: "holder" | "idle" | "busy";
  /** The kind of channel; absent if no way leads to the peer. */
  readonly channel?: string;
  /** Absent if packets reach the peer and come back. */
  readonly trouble?: Trouble;
  /** The peer's kernel returns no test packet. */
  readonly isSilent?: true;
}

const surveyed = ["asking", "answering", "full_size", "holding", "idle", "sample_4", "rests", "released"] as const;
type PeerSets = Readonly<Record<(typeof surveyed)[number], ReadonlySet<IpAddress> | undefined>> & {
  readonly passesAnyPort: boolean;
};

/** The peers of each floating address. */
export function surveyPeers(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
): ReadonlyMap<IpAddress, PeerView[]> {
  const host = readHostNetwork(kernelReader.routes);
  const views = new Map<IpAddress, PeerView[]>(addresses.map(({ address }) => [address, []]));
  const resting = addresses.filter((entry) => kernelReader.isResting(entry));
  for (const peer of peersOf(addresses)) {
    const entries = surveyed.map((kind) => [kind, kernelReader.ofPeer(kind, peer)]);
    const sets = { ...Object.fromEntries(entries), passesAnyPort: kernelReader.passesAnyPort(peer) } as PeerSets;
    const path = pathToPeer(peer, addresses, host);
    const isPrepared =
      path.ok &&
      (path.value.tunnel === undefined
        ? Boolean(findNeighbour(kernelReader.routes, path.value)?.linkAddress)
        : host.devices.some(({ name }) => name === path.value.device));
    const channel = path.ok ? { channel: path.value.tunnel?.kind ?? "direct" } : {};
    for (const entry of addresses) {
      const { address, peers } = entry;
      if (!peers.includes(peer)) continue;
      const isResting = resting.includes(entry);
      const trouble = path.ok
        ? (troubleOf(entry, path.value, sets, { isPrepared, isResting }) ?? keepTroubleOf(entry, peer, sets, isResting))
        : path.error;
      const role = sets.holding?.has(address) ? "holder" : sets.idle?.has(address) ? "idle" : "busy";
      views
        .get(address)
        ?.push({ address: peer, role, ...channel, ...silenceOf(address, sets), ...(trouble && { trouble }) });
    }
  }
  return views;
}

function silenceOf(address: IpAddress, { answering }: PeerSets): Pick<PeerView, "isSilent"> {
  return answering?.has(address) === false ? { isSilent: true } : {};
}

function troubleOf(
  { address, keep }: FloatingAddress,
  { address: peer, local, device, tunnel, mtu }: PeerPath,
  { asking, answering, full_size: fullSize, sample_4: lostSamples, passesAnyPort }: PeerSets,
  { isPrepared, isResting }: Readonly<Record<"isPrepared" | "isResting", boolean>>,
): Trouble | undefined {
  // The peer must be set up like this host. `add` would make it follow every move at every port.
  const setUp = keep === "planned" ? "init" : "add";
  const ofFirewalld = familyOf(address) === 6 ? " (with firewalld, set IPv6_rpfilter=no in firewalld.conf)" : "";
  const exemption = `exempt the interface ${device} from both firewalls' reverse-path filters${ofFirewalld}`;
  if (asking === undefined)
    return { found: `baton has no rules for the peer ${peer}`, next: "start or restart baton's agent" };
  if (!isPrepared && tunnel !== undefined)
    return {
      found: `this host has no ${tunnel.kind} tunnel to ${peer}`,
      next: `start baton's agent; if it runs, its log has the cause:  ${logCommand("agent")}`,
    };
  if (!isPrepared)
    return {
      found: `no host answers at ${peer}`,
      next: `start the peer, or correct its address with baton floating ${setUp}`,
    };
  // At rest no rule sees the test packets leave.
  if (!asking.has(address) && !isResting)
    return {
      found: `baton's agent does not run here, or its test packets for ${address} don't leave this host`,
      next: "start or restart the agent; if it runs, let this host's firewall send TCP packets to port 9 of the address, and untracked packets",
    };
  if (!answering?.has(address)) {
    const options = tunnel === undefined ? "" : ` --channel ${tunnel.kind} --local ${peer}`;
    const steps = [
      ...(isResting ? ["check that baton's agent runs here, and may send TCP packets to port 9 of the address"] : []),
      `run  baton floating ${setUp} ${address} --peer ${local}${options}  there${keep === "planned" ? ", with the same ports" : ""}`,
      `both hosts need the same --channel${tunnel?.kind === "wireguard" ? " and key file" : ""}`,
      ...(tunnel === undefined
        ? []
        : [`let both firewalls accept ${tunnelTraffic(tunnel, familyOf(peer))}`, exemption]),
      "a firewall that drops outgoing packets needs  ct state untracked accept",
    ];
    return { found: `${peer} does not return test packets for ${address}`, next: steps.join("; ") };
  }
  if ((fullSize?.size ?? 0) === 0)
    return {
      found: `${peer} does not return test packets of full size`,
      next: `give both hosts and the network between them the same MTU${
        mtu > (tunnel?.roomBytes ?? mtu) ? ", and let the network pass fragments" : ""
      }`,
    };
  if (!passesAnyPort)
    return {
      found: `only test packets pass between this host and ${peer}: a firewall would drop those of clients`,
      next: "let both hosts' firewalls send untracked packets:  ct state untracked accept",
    };
  if (lostSamples?.has(address) && !isResting)
    return {
      found: `${peer} does not return copies of clients' packets for ${address}`,
      next: `${exemption}; if the network checks source addresses, use --channel vxlan`,
    };
  return undefined;
}

function keepTroubleOf(
  { address, keep }: FloatingAddress,
  peer: IpAddress,
  { rests, holding, released }: PeerSets,
  isResting: boolean,
): Trouble | undefined {
  if (keep !== "planned" && rests?.has(address))
    return {
      found: `${peer} keeps the connections of ${address} only in a planned drain`,
      next: "give all hosts the same --keep",
    };
  if (isResting && !holding?.has(address) && !released?.has(address))
    return { found: `baton's agent at ${peer} does not report, so it can't prepare for a drain`, next: "start it" };
  return undefined;
}

export function troublesOf(views: ReadonlyMap<IpAddress, readonly PeerView[]>): Trouble[] {
  const troubles = [...views.values()].flat().flatMap(({ trouble }) => trouble ?? []);
  return [...new Map(troubles.map((trouble) => [trouble.found, trouble])).values()];
}
