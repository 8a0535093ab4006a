/** An actor that advertises itself as a router, or enables IPv6 forwarding on eth0 as baton does. */
import { readHostFacts } from "../../../services/cli/config/host-facts.ts";
import { ipAddressToBytes } from "../../../src/core/flow/address.ts";
import { ipv6Forwarding } from "../../../src/host/dataplane/nft/ipv6-forwarding.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { SavedSysctls } from "../../../src/host/kernel/sysctl.ts";
import { internetChecksum } from "../../support/capture/packets.ts";
import { ip } from "../../unit/host/dataplane/agent-states.ts";
import { serveCalls } from "./actor.ts";

const icmpv6 = 58;

const calls = {
  /** A router advertisement from fe80::1 that is valid for 512 seconds (RFC 4861, 4.2). */
  advertise(to: string): boolean {
    const addresses = ["fe80::1", to].flatMap((address) => [...ipAddressToBytes(ip(address))]);
    const message = Buffer.from([134, 0, 0, 0, 0, 0, 2, 0, ...new Uint8Array(8)]);
    message.writeUInt16BE(internetChecksum(Buffer.from([...addresses, 0, icmpv6, 0, message.length, ...message])), 2);
    using socket = new RawIpSocket();
    return socket.send(Buffer.from([0x60, 0, 0, 0, 0, message.length, icmpv6, 255, ...addresses, ...message]), ip(to))
      .ok;
  },
  /** `hidden`: sysctls that the kernel seems to lack. */
  forward(file: string, own: string, hidden: readonly string[]): void {
    const saved = new SavedSysctls(file, console.error);
    const originalSysctl = (path: string) =>
      hidden.some((name) => path.endsWith(name)) ? undefined : saved.originalValue(path);
    saved.apply(ipv6Forwarding(["eth0"], { deviceOf: new Map([[ip(own), "eth0"]]), originalSysctl }).sysctls);
  },
  restore: (file: string) => new SavedSysctls(file, console.error).restore(),
  facts: readHostFacts,
};

export type Ipv6HostCalls = typeof calls;

serveCalls(calls);
