/** The floating addresses whose connections at this host now pass a peer. */
import type { IpAddress } from "../core/flow/address.ts";
import { unreadDataOf } from "../core/flow/signs.ts";
import type { NewPath } from "../host/connections/firewall-keep-alives.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import { followedPorts } from "../host/dataplane/floating/ports.ts";
import type { Clock } from "../runtime/clock.ts";
import { inSlices } from "../runtime/slices.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import type { Roles } from "./roles.ts";

interface Host {
  readonly addresses: readonly FloatingAddress[];
  readonly roles: Pick<Roles, "tally">;
  readonly kernelReader: Pick<FloatingKernelReader, "ofPeer" | "passesAnyPort" | "selecting">;
}

/**
 * The address's holders, or none if one may not hand packets on. After a keep-alive packet, that holder would reset an idle
 * connection that otherwise survives if the address returns.
 */
export function handingHolders({ address, peers }: FloatingAddress, kernelReader: Host["kernelReader"]): IpAddress[] {
  const holders = peers.filter((peer) => kernelReader.ofPeer("holding", peer)?.has(address));
  const handOn = holders.every(
    (peer) => kernelReader.ofPeer("answering", peer)?.has(address) && kernelReader.passesAnyPort(peer),
  );
  return handOn ? holders : [];
}

export function newPaths({ addresses, roles, kernelReader }: Host, clock: Clock): NewPath[] {
  return addresses.flatMap((entry): NewPath[] => {
    const { address } = entry;
    const left = roles.tally(address);
    if (left === undefined || left.total === 0) return [];
    const holders = handingHolders(entry, kernelReader);
    if (holders.length === 0) return [];
    const isFollowed = followedPorts(entry, "tcp");
    // The judge of hung servers would take a keep-alive packet for one that the waiting client has sent.
    const sockets: NewPath["sockets"] = () =>
      Promise.resolve((row) => isFollowed(row.localPort) && unreadDataOf(row) === 0);
    const translated: NewPath["translated"] = async (signal) => {
      if (left.entryIds.length === left.ipvs.length) return [];
      const found = await inSlices(
        kernelReader.selecting([entry], (_, kind) => kind === "translated"),
        clock,
        signal,
      );
      return found.get(address)?.translated ?? [];
    };
    return [
      {
        own: address,
        key: holders.join(),
        isOneWay: true,
        sockets,
        translated,
      },
    ];
  });
}
