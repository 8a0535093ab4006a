/**
 * Identifies the boot of the kernel and the network namespace of this process. Sockets and connection tracking end with
 * them, so if the identity has changed, no earlier connection is left.
 */
import { readFileSync } from "node:fs";
import { addressFamily, KernelSocket, optionLevel, socketOption, socketType } from "./libc.ts";
import { netlinkFamily } from "./netlink/netlink.ts";

const cookieBytes = 8;

const readBootId = (): string => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim().replaceAll("-", "");

/**
 * The boot id for files that the agent shares with commands. A container mounts its own id over the kernel's, but systemd's
 * sandbox mounts /proc afresh. So the agent's unit passes systemd's id.
 */
export function systemBootId(): string {
  return process.env["SYSTEM_BOOT_ID"] || readBootId();
}

/**
 * 48 hexadecimal digits: the boot id, then the cookie of the namespace, which is unique within a boot. The cookie is 0
 * before Linux 5.14.
 */
export function networkIdentity(boot: string = readBootId()): string {
  using socket = new KernelSocket("netlink socket", addressFamily.netlink, socketType.raw, netlinkFamily.route);
  const cookie = new Uint8Array(cookieBytes);
  socket.tryGetOption(optionLevel.socket, socketOption.networkCookie, cookie);
  return `${boot}${Buffer.from(cookie).toString("hex")}`;
}
