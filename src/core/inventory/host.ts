/** Distinguishes the host that has a node's name from another host with the same configuration. Pure. */
import { type IpAddress, isLinkScoped } from "../flow/address.ts";
import type { Device, NodeHello } from "../node/status.ts";

/** What outlasts a reboot of a host, and what a copy of its disk does not have. */
export interface Host {
  /** The private addresses that its devices have. If they have none of them, their other addresses. */
  readonly addresses: readonly IpAddress[];
  /** Of the devices with these addresses. */
  readonly linkAddresses: readonly string[];
  /** Of its other devices, such as the ports of a bridge. */
  readonly otherLinkAddresses: readonly string[];
}

export type HostReport = Pick<NodeHello, "devices" | "privateAddresses">;

/** Limit of each list of a {@link Host}, which is stored for every node. */
const listedMax = 16;

export function hostOf(report: HostReport): Host {
  const present = presentAddresses(report);
  const { devices } = report;
  const addresses = (present.length > 0 ? present : devices.flatMap(addressesOf)).slice(0, listedMax);
  const linkAddresses = linkAddressesOf(
    devices.filter((one) => addressesOf(one).some((own) => addresses.includes(own))),
  );
  const others = linkAddressesOf(devices).filter((one) => !linkAddresses.includes(one));
  return {
    addresses,
    linkAddresses: linkAddresses.slice(0, listedMax),
    otherLinkAddresses: others.slice(0, listedMax),
  };
}

/**
 * True if the reporting host has the network card of the known one. Hosts without link addresses can't be distinguished,
 * and count as the same.
 *
 * Another card counts only together with an address of the known host. A virtual device may get a new link address at
 * each boot, but systemd gives the bridges of a clone the same link addresses as those of its original.
 */
export function isSameHost(known: Host, { devices }: Pick<HostReport, "devices">): boolean {
  const cards = linkAddressesOf(devices);
  const hasAddress = devices.flatMap(addressesOf).some((address) => known.addresses.includes(address));
  const countsOthers = hasAddress || known.linkAddresses.length === 0;
  const wanted = [...known.linkAddresses, ...(countsOthers ? known.otherLinkAddresses : [])];
  return cards.length === 0 || wanted.length === 0 || wanted.some((card) => cards.includes(card));
}

/** The private addresses that the host's devices have. */
export function presentAddresses({ devices, privateAddresses }: HostReport): readonly IpAddress[] {
  const all = new Set(devices.flatMap(({ addresses }) => addresses.map(({ address }) => address)));
  return privateAddresses.filter((address) => all.has(address));
}

/** Words by which an operator can find the host. With the address of `other`, it names the network card too. */
export function describeHost({ addresses, linkAddresses }: Host, other?: Host): string {
  const isAmbiguous = addresses.length === 0 || addresses.some((address) => other?.addresses.includes(address));
  const marks = [...addresses, ...(isAmbiguous ? linkAddresses : [])];
  return marks.length === 0 ? "another host" : `the host with ${marks.join(", ")}`;
}

function addressesOf({ addresses }: Device): readonly IpAddress[] {
  return addresses.flatMap(({ address }) => (isLinkScoped(address) || /^(127\.|::1$)/.test(address) ? [] : address));
}

function linkAddressesOf(devices: readonly Device[]): readonly string[] {
  return [...new Set(devices.map(({ linkAddress }) => linkAddress).filter((address) => /[1-9a-f]/i.test(address)))];
}
