import { pino } from "pino";
import { expect, test } from "vitest";
import { ForwardingCheck } from "../../../src/gateway/forwarding-check.ts";

const forward = { family: "ip", table: "filter", name: "FORWARD", hook: "forward", policy: "drop" };

function checkOf(readings: readonly Readonly<Record<string, number>>[]): readonly (readonly string[])[] {
  let counters: Readonly<Record<string, number>> = {};
  const check = new ForwardingCheck({
    table: { counters: () => counters },
    nftables: { list: () => ({ ok: true, objects: [{ chain: forward }] }) },
    devices: { publicDevice: "eth0", fabricDevice: "eth1", guardedDevices: [] },
    fabric: () => [],
    log: pino({ level: "silent" }),
  });
  return readings.map((reading) => {
    counters = reading;
    check.check();
    return check.notReady();
  });
}

test("a gateway is not ready while its firewall drops all packets from clients", () => {
  const [before, during, after] = checkOf([
    { translated_in: 5, forwarded_in: 5 },
    { translated_in: 9, forwarded_in: 5 },
    { translated_in: 10, forwarded_in: 6 },
  ]);
  expect(before).toEqual([]);
  expect(during).toEqual([
    expect.stringContaining("iptables -A FORWARD -i eth0 -o eth1 -m conntrack --ctstate UNTRACKED -j ACCEPT"),
  ]);
  expect(after).toEqual([]);
});

test("rules of an earlier version, which do not count forwarded packets, prove nothing", () => {
  expect(checkOf([{ translated_in: 5 }, { translated_in: 90 }]).flat()).toEqual([]);
});
