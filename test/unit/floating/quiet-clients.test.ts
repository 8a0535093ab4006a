import { createSocket } from "node:dgram";
import { once } from "node:events";
import { expect, test } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { RestWatch } from "../../../src/floating/quiet-clients/last-rest.ts";
import { sessionServersOf } from "../../../src/floating/quiet-clients/session-servers.ts";
import { knownFromMs, watchLimitMs } from "../../../src/floating/quiet-clients/watch-time.ts";
import type { HostListener } from "../../../src/host/connections/listeners.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { listUdpListeners, listUnusedUdpSockets, openSockDiag } from "../../../src/host/kernel/sockets/sock-diag.ts";

const [address, peer, wildcard] = ["10.0.1.100", "10.0.1.12", "0.0.0.0"] as [IpAddress, IpAddress, IpAddress];
const planned: FloatingAddress = { address, peers: [peer], keep: "planned" };
const udp = (port: number, at = wildcard): HostListener => ({
  via: "socket",
  protocol: "udp",
  address: at,
  port,
  inode: 1,
});
const listeners: HostListener[] = [
  { via: "socket", protocol: "tcp", address: wildcard, port: 443, inode: 1 },
  ...[53, 67, 123, 443, 7_430, 41_000, 42_000, 51_820].map((port) => udp(port)),
  udp(43_000, address),
  udp(1_194, peer),
];

test.each<[string, FloatingAddress, number[]]>([
  ["all ports", planned, [443, 51_820, 43_000]],
  ["only TCP and DNS", { ...planned, ports: ["tcp/443", "udp/53"] }, []],
  ["a named port in the clients' range", { ...planned, ports: ["udp/42000", "udp/1194"] }, [42_000]],
  ["exceptions", { ...planned, except: ["udp/443-50000"] }, [51_820]],
  ["every move", { ...planned, keep: "all" }, []],
])("a drain looks for quiet clients only at servers with sessions, if it keeps %s (U9)", (_, entry, ports) => {
  expect(sessionServersOf(entry, listeners).map(({ port }) => port)).toEqual(ports);
});

/** The host receives datagrams at these seconds, and its drain begins at second 100. */
function knownFromSecond(via: HostListener["via"], received: readonly number[], idleMs = 120_000): number {
  let second = 0;
  const watch = new RestWatch(() => received.filter((at) => at <= second).length);
  for (; second < 100; second++) expect(watch.update(true, second * 1_000)).toBeUndefined();
  for (; second < 110; second++) watch.update(false, second * 1_000);
  const rest = watch.update(false, second * 1_000);
  return rest === undefined ? Number.NaN : knownFromMs({ via }, rest, idleMs) / 1_000;
}

test("the watch lasts until 30 s after the last datagram that no rule has seen (U9)", () => {
  expect(knownFromSecond("socket", [])).toBe(0);
  expect(knownFromSecond("socket", [12, 105])).toBe(45);
  expect(knownFromSecond("socket", [12, 99])).toBe(130);
  expect(knownFromSecond("socket", [99], 5_000)).toBe(105);
  expect(knownFromSecond("dnat", [])).toBe(130);
});

test("a new agent, and one whose kernel has no count, assume a datagram just before the drain", () => {
  for (const count of [7, undefined])
    expect(new RestWatch(() => count).update(false, 9_000)).toEqual({ endedUptimeMs: 9_000, datagramUptimeMs: 9_000 });
});

test("a deadline shortens the watch, and leaves the handover its time", () => {
  expect([undefined, 45_000, 10_000].map(watchLimitMs)).toEqual([Number.POSITIVE_INFINITY, 15_000, 0]);
});

test.each([0, 1_200, 60_000])(
  "the kernel still shows that a socket has read datagrams of %i bytes (U9)",
  async (bytes) => {
    using diag = openSockDiag();
    await using server = createSocket("udp4").bind(0, "127.0.0.1");
    await using client = createSocket("udp4");
    await once(server, "listening");
    const { port } = server.address();
    const inode = listUdpListeners(diag).find(({ localPort }) => localPort === port)?.inode ?? 0;
    expect(listUnusedUdpSockets(diag).has(inode)).toBe(true);
    for (let round = 0; round < 5; round++) {
      client.send(Buffer.alloc(bytes), port, "127.0.0.1");
      await once(server, "message");
      expect(listUnusedUdpSockets(diag).has(inode)).toBe(false);
    }
  },
);
