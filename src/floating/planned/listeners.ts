/** Finds out where this host would accept clients if it held an address. */
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import { mayTake } from "../../host/dataplane/nft/virtual-services.ts";
import { listIpvsServices } from "../../host/kernel/ipvs.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { readPublishedPorts } from "../../host/kernel/nftables/published-ports.ts";
import { listTcpListeners, listUdpListeners, type TcpListener } from "../../host/kernel/sockets/sock-diag.ts";
import type { Census } from "../census.ts";
import type { Service } from "./wish.ts";

type Kernel = Pick<Census, "diag" | "netfilter">;

/** A family stands for all its addresses. */
const keyOf = (protocol: Protocol, at: IpAddress | AddressFamily, port: number): string => `${protocol} ${at} ${port}`;

const keysOf = (protocol: Protocol, sockets: readonly TcpListener[]): string[] =>
  sockets.flatMap(({ isWildcard, families, local, localPort }) =>
    (isWildcard ? families : [local]).map((at) => keyOf(protocol, at, localPort)),
  );

const sources: readonly ((kernel: Kernel) => string[])[] = [
  ({ diag }) => keysOf("tcp", listTcpListeners(diag)),
  ({ diag }) => {
    try {
      return keysOf("udp", listUdpListeners(diag));
    } catch (error) {
      // The kernel lacks the module udp_diag.
      if (error instanceof KernelError && error.errno === "ENOENT") return [];
      throw error;
    }
  },
  ({ netfilter }) =>
    readPublishedPorts(netfilter).map(({ address, family, port }) => keyOf("tcp", address ?? family, port)),
];

/** Reads the kernel once. @throws KernelError */
export function listenersOf(kernel: Kernel): (service: Service) => boolean {
  const keys = new Set(sources.flatMap((source) => source(kernel)));
  const virtual = listIpvsServices();
  return ({ address, protocol, port }) =>
    virtual.some(({ service }) => mayTake(service, address, protocol, port)) ||
    [address, familyOf(address)].some((at) => keys.has(keyOf(protocol, at, port)));
}
