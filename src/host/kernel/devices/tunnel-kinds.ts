/** The kinds of tunnels that channels and floating addresses use, and the set-up that all of them share. */
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { bindingUdpPort } from "../sockets/taken-port.ts";
import { deleteDevice, inspectDevice } from "./device.ts";
import { greType, ipipType } from "./ip-tunnel.ts";
import { ensureTunnel, type Tunnel, type TunnelType } from "./tunnel.ts";
import { type Vxlan, vxlanType } from "./vxlan.ts";
import { wireguardType } from "./wireguard.ts";

interface Settings {
  readonly vxlan: Vxlan;
  readonly ipip: Parameters<typeof ipipType>[0];
  readonly gre: Parameters<typeof greType>[0];
  readonly wireguard: { readonly port: number };
}

export type TunnelKind = keyof Settings;
export type TunnelDevice = { [K in TunnelKind]: Tunnel & { readonly kind: K } & Settings[K] }[TunnelKind];

const types: { readonly [K in TunnelKind]: (settings: Settings[K]) => TunnelType } = {
  vxlan: vxlanType,
  ipip: ipipType,
  gre: greType,
  wireguard: () => wireguardType,
};

export const tunnelKinds = Object.keys(types) as readonly TunnelKind[];

export function tunnelTypeOf<K extends TunnelKind>(device: { readonly kind: K } & Settings[K]): TunnelType {
  return types[device.kind as K](device);
}

/** @param kind as the kernel names it */
export function isTunnelKind(kind: string): boolean {
  return [...tunnelKinds, "ip6tnl", "ip6gre"].includes(kind);
}

/** Creates or updates the device. It replaces a tunnel of another kind that has its name. */
export function setUpTunnel(socket: NetlinkSocket, device: TunnelDevice): void {
  const type = tunnelTypeOf(device);
  removeOtherTunnel(socket, device.name, type);
  bindingUdpPort("port" in device ? device.port : 0, () => ensureTunnel(socket, device, type));
}

/** Removes the device of this name if it is a tunnel of another kind. */
export function removeOtherTunnel(socket: NetlinkSocket, name: string, wanted: TunnelType): void {
  const kind = inspectDevice(socket, name)?.link.kind;
  if (kind !== undefined && isTunnelKind(kind) && kind !== wanted.kind) deleteDevice(socket, name);
}
