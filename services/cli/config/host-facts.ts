/** What this host's network looks like, as far as a configuration depends on it. */
import { existsSync, readFileSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import {
  familyOf,
  type IpAddress,
  ipAddressFromBytes,
  isLinkScoped,
  isPrivateAddress,
  type Prefix,
  parseIpAddress,
  parsePrefix,
  prefixContains,
} from "../../../src/core/flow/address.ts";

export interface HostAddress {
  readonly device: string;
  readonly address: IpAddress;
  /** The network of the address. */
  readonly network: Prefix;
}

export interface HostFacts {
  readonly hostname: string;
  /** In the kernel's order with IPv4 first, without loopback and without devices of container engines. */
  readonly addresses: readonly HostAddress[];
  /** Device of the default route; undefined if there is none. */
  readonly defaultDevice: string | undefined;
  /** To private networks. */
  readonly routes?: readonly HostRoute[];
  /** The parts of the pods' network that this host has addresses in or routes to. */
  readonly podNetworks?: readonly Prefix[];
}

export interface HostRoute {
  readonly device: string;
  readonly destination: Prefix;
}

/** Devices of Kubernetes' network plugins. */
const podDevice =
  /^(?:cni\d|flannel|cali|tunl0|vxlan(?:-v6)?\.calico|wireguard\.cali|cilium_|weave|kube-bridge|antrea-)/;
/** Other devices of container engines, libvirt, Kubernetes and baton. */
const virtualDevice = /^(?:docker|br-|veth|virbr|cni|podman|lx[cd]br|kube-|nodelocaldns|baton)/;

/** IFA_F_TEMPORARY: an address for privacy, which changes every day. */
const temporary = 1;

/** IPv6 addresses count if one of the `named` hosts and prefixes is IPv6, or if this host has no IPv4 address. */
export function readHostFacts(named: readonly string[] = []): HostFacts {
  const all = Object.entries(networkInterfaces())
    .filter(([device]) => !virtualDevice.test(device) && !podDevice.test(device))
    // An address with a label, such as eth0:1, is listed under that label. The name of a device has no colon.
    .map(([label, infos]) => [label.replace(/:.*/, ""), infos] as const)
    .flatMap(([device, infos = []]) =>
      infos
        .filter(({ internal }) => !internal)
        .flatMap(({ address: text, cidr }) => {
          const address = parseIpAddress(text);
          const network = parsePrefix(cidr ?? "");
          return address === undefined || network === undefined ? [] : [{ device, address, network }];
        }),
    );
  const ipv4 = all.filter(({ address }) => familyOf(address) === 4);
  const defaultDevice = defaultDeviceOf(readFileSync("/proc/net/route", "utf8"));
  const routes = privateRoutes();
  const podNetworks = [
    ...routes.filter(({ device }) => podDevice.test(device)).map(({ destination }) => destination),
    ...Object.entries(networkInterfaces())
      .flatMap(([device, infos = []]) => (podDevice.test(device) ? infos : []))
      .flatMap(({ cidr }) => parsePrefix(cidr ?? "") ?? []),
  ];
  const common = { hostname: hostname(), routes, podNetworks };
  if (ipv4.length > 0 && !named.some((text) => text.includes(":")))
    return { ...common, addresses: ipv4, defaultDevice };
  const lasting = lastingIpv6Addresses();
  const addresses = [...ipv4, ...all.filter(({ address }) => lasting.includes(address))];
  return { ...common, addresses, defaultDevice: defaultDevice ?? defaultIpv6Device() };
}

/** A virtual address stays if the host has no other on its device or network, as the owner of an address in VRRP. */
export function withoutVirtual(facts: HostFacts, virtual: readonly IpAddress[]): HostFacts {
  const own = facts.addresses.filter(({ address }) => !virtual.includes(address));
  const hasOther = ({ address, device }: HostAddress): boolean =>
    own.some(
      (other) =>
        familyOf(other.address) === familyOf(address) &&
        (other.device === device || prefixContains(other.network, address)),
    );
  return { ...facts, addresses: facts.addresses.filter((each) => own.includes(each) || !hasOther(each)) };
}

/** The kernel writes IPv4 addresses and masks in the byte order of the host. */
function privateRoutes(): readonly HostRoute[] {
  const route = (device: string, bytes: Uint8Array, length: number): HostRoute => ({
    device,
    destination: { address: ipAddressFromBytes(bytes), length },
  });
  const bitsOf = (mask: string): number => Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
  return [
    ...rowsOf("/proc/net/route")
      .slice(1)
      .map(([device = "", hex = "", , , , , , mask = ""]) =>
        route(device, Buffer.from(hex, "hex").reverse(), bitsOf(mask)),
      ),
    ...rowsOf("/proc/net/ipv6_route").map(([hex = "", length = "", ...rest]) =>
      route(rest.at(-1) ?? "", Buffer.from(hex, "hex"), Number.parseInt(length, 16)),
    ),
  ].filter(({ destination }) => isPrivateAddress(destination.address));
}

function lastingIpv6Addresses(): readonly IpAddress[] {
  return rowsOf("/proc/net/if_inet6")
    .filter(([, , , , flags = ""]) => (Number.parseInt(flags, 16) & temporary) === 0)
    .map(([hex = ""]) => ipAddressFromBytes(Buffer.from(hex, "hex")))
    .filter((address) => !isLinkScoped(address));
}

/** The second column is the length of the prefix, the last one the device. Routes that reject packets have `lo`. */
function defaultIpv6Device(): string | undefined {
  return rowsOf("/proc/net/ipv6_route")
    .find((row) => row[1] === "00" && row.at(-1) !== "lo")
    ?.at(-1);
}

/** A kernel without IPv6 lacks its files. */
function rowsOf(file: string): readonly (readonly string[])[] {
  const lines = existsSync(file) ? readFileSync(file, "utf8").match(/.+/g) : null;
  return (lines ?? []).map((line) => line.split(/\s+/));
}

/** `routes`: /proc/net/route. Its columns are device, destination, gateway, flags, three others, metric and mask. */
export function defaultDeviceOf(routes: string): string | undefined {
  const found = routes
    .split("\n")
    .slice(1)
    .map((line) => line.split(/\s+/))
    .filter(([, destination, , , , , , mask]) => destination === "00000000" && mask === "00000000")
    .sort((one, other) => Number(one[6]) - Number(other[6]));
  return found[0]?.[0];
}
