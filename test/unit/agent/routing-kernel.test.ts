import { describe, expect, it } from "vitest";
import { supportedTunnels } from "../../../src/agent/kernel/routing-kernel.ts";
import { deviceMessage } from "../../../src/host/kernel/devices/device.ts";
import { type ErrnoName, KernelError } from "../../../src/host/kernel/kernel-error.ts";
import type { NetlinkSocket } from "../../../src/host/kernel/netlink/netlink.ts";

/** A kernel without devices, which refuses to create one. */
function refusing(errno: ErrnoName): NetlinkSocket {
  const missing = { ok: false, error: new KernelError("find interface", "ENODEV") };
  const socket = {
    tryRequest: () => missing,
    tryDump: () => ({ ok: true, messages: [] }),
    dump: () => [],
    request(type: number) {
      if (type === deviceMessage.create) throw new KernelError("create vxlan baton0", errno);
      return [];
    },
  };
  return socket as unknown as NetlinkSocket;
}

describe("the test for supported tunnels", () => {
  it("reports none if the kernel does not know this kind of device", () => {
    expect(supportedTunnels(refusing("EOPNOTSUPP"))).toEqual([]);
  });

  it("reports VXLAN although another program has its port", () => {
    expect(supportedTunnels(refusing("EADDRINUSE"))).toContain("vxlan");
  });

  it("throws if the kernel fails for another reason", () => {
    expect(() => supportedTunnels(refusing("EPERM"))).toThrow(/EPERM/);
  });
});
