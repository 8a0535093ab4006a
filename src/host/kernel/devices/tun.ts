/** Persistent devices whose packets a program reads and writes (linux/if_tun.h). The program attaches itself by their name. */
import { closeSync, openSync } from "node:fs";
import { KernelError } from "../kernel-error.ts";
import { controlDevice } from "../libc.ts";
import type { NetlinkSocket } from "../netlink/netlink.ts";
import { findDevice } from "./device.ts";
import { adjustTunnel, type Tunnel, type TunnelType } from "./tunnel.ts";

export const tunType: TunnelType = { kind: "tun", data: [], matches: () => true };

export const tunPath = "/dev/net/tun";

const request = { setDevice: 0x4004_54ca, setPersistent: 0x4004_54cb } as const;
const flag = { tun: 1, noPacketInformation: 0x1000 } as const;
const nameBytes = 16;
const requestBytes = 40;

/** Creates the device if it does not exist, and brings it up. */
export function ensureTun(socket: NetlinkSocket, wanted: Tunnel): void {
  if (findDevice(socket, wanted.name) === undefined) create(wanted.name);
  adjustTunnel(socket, wanted);
}

function create(name: string): void {
  const operation = `create tun ${name}`;
  let file: number;
  try {
    file = openSync(tunPath, "r+");
  } catch {
    throw new KernelError(operation, "ENOENT", `can't open ${tunPath}`);
  }
  try {
    const bytes = new Uint8Array(requestBytes);
    new TextEncoder().encodeInto(name, bytes);
    new DataView(bytes.buffer).setUint16(nameBytes, flag.tun | flag.noPacketInformation, true);
    const errno = controlDevice(file, request.setDevice, bytes) ?? controlDevice(file, request.setPersistent, 1);
    if (errno !== undefined) throw new KernelError(operation, errno);
  } finally {
    closeSync(file);
  }
}
