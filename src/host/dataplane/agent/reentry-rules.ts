/**
 * Shows the owner's firewall a new connection or flow at the clients' device, if a channel has brought it to another one
 * (invariant D43). A firewall may trust a tunnel or a private network, and so would accept what it refuses to clients.
 *
 * The owner drops the packet, and sends a copy to the loopback device. There a tc filter makes it arrive at the device that its
 * mark stands for. Once the server has answered, the flow's packets stay on the channel's device.
 */

import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type Link, localEndOf } from "../../../core/node/state.ts";
import type { HookChain } from "../nft/hook-chains.ts";
import { arrivedMark, reentryDevicesMax, reentryMark } from "../nft/mark.ts";
import { familyWords, wordsOf } from "../nft/rule-family.ts";
import { probeSourceOf } from "../packets/probe-source.ts";
import { type AddressedDevice, clientDevices } from "./client-devices.ts";
import { openingTtl, pureSyn, type RuleScope } from "./rule-scope.ts";

interface Network {
  readonly devices: readonly AddressedDevice[];
  readonly deviceOf: ReadonlyMap<IpAddress, string>;
}

/** The devices at which the clients of these links would arrive without their channel. */
export function reentryDevices(links: readonly Link[], { devices, deviceOf }: Network): string[] {
  return clientDevices(devices)
    .filter((device) => links.some((link) => mayReenter(link, device, deviceOf.get(localEndOf(link)))))
    .slice(0, reentryDevicesMax);
}

/** Clients of an address on the host can arrive at any device. */
function mayReenter(link: Link, device: string, privateDevice: string | undefined): boolean {
  if (!link.ownerEnd) return false;
  return device === privateDevice ? link.kind !== "direct" : link.hostAddress !== undefined;
}

/** The rules run after connection tracking, and before other programs replace marks at the priority mangle. */
export function reentryChains(scope: RuleScope, family: AddressFamily): HookChain[] {
  const { saddr, daddr } = familyWords[family];
  const { state, host } = scope;
  const links = state.links.filter((link) => familyOf(link.localPrivate) === family && copy(scope, link).length > 0);
  if (links.length === 0) return [];
  const isClient = `${scope.hasMark(arrivedMark(host.marks))} ${saddr} != ${probeSourceOf(family, state.probeSource)}`;
  const rules = [
    `${pureSyn.replace("==", "!=")} accept`,
    "meta l4proto != tcp ct state established,related,invalid accept",
    ...scope.byLink(
      "arrived",
      scope.ownKey(daddr),
      links,
      (link) => copy(scope, link).map((rule) => `${scope.fromPeer(link)} ${rule}`),
      isClient,
    ),
  ];
  return [{ name: "prerouting_reentry", hook: "type filter hook prerouting priority mangle - 5", rules }];
}

function copy(scope: RuleScope, link: Link): string[] {
  const { daddr, ttl } = wordsOf(link.localPrivate);
  return (scope.host.reentryDevices ?? []).flatMap((device, slot) => {
    if (!mayReenter(link, device, scope.deviceOf(link.localPrivate))) return [];
    const isBehind = link.hostAddress === undefined ? "" : `fib saddr oifname "${device}" `;
    return [
      // The copy's time to live is one less, and must still allow the connection.
      `${isBehind}meta l4proto tcp ${ttl} ${openingTtl - 1} ${ttl} set ${openingTtl}`,
      `${isBehind}${scope.setMark(reentryMark(scope.host.marks, slot))} dup to ${link.hostAddress ?? daddr} drop`,
    ];
  });
}

/** Prerouting. If the tc filter is missing, a copy arrives at the loopback device, which every firewall trusts. */
export function takeReentered(scope: RuleScope): string[] {
  const { marks, reentryDevices = [] } = scope.host;
  if (!scope.state.links.some(({ ownerEnd }) => ownerEnd)) return [];
  return reentryDevices.flatMap((device, slot) => {
    const isCopy = scope.hasMark(reentryMark(marks, slot));
    return [`${isCopy} iifname "${device}" ${scope.setMark(arrivedMark(marks))} accept`, `${isCopy} drop`];
  });
}
