import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { Tally } from "../../../src/floating/counting/tally.ts";
import type { UdpFlow } from "../../../src/floating/kernel-reader.ts";
import { Roles } from "../../../src/floating/roles.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const address = "10.0.1.100" as IpAddress;
const flow: UdpFlow = { address, client: "10.0.2.2" as IpAddress, clientPort: 40_000, port: 7_003 };

const entry = { address, peers: [] };

function* counting(flows: readonly UdpFlow[], steps: number): Generator<void, Map<IpAddress, Tally>> {
  const tally = new Tally(entry);
  for (const each of flows) tally.onUdp(each);
  for (let step = 0; step < steps; step++) yield;
  return new Map([[address, tally]]);
}

/** The holder of an address whose count takes three updates. */
function busyHost() {
  const host = { holds: true, flows: [flow], counts: 0 };
  const kernel = {
    bypassed: () => [],
    holds: () => host.holds,
    addressesIn: () => new Set<IpAddress>(),
    *counting(entries: readonly unknown[]) {
      host.counts += entries.length;
      return entries.length === 0 ? new Map() : yield* counting(host.flows, 300);
    },
  };
  const roles = new Roles(kernel, () => [entry], systemClock);
  const update = (isRerouted = false, mayRecount = true): string => {
    roles.update(isRerouted, mayRecount);
    return `${roles.of(address)} ${roles.isUncounted(address) ? "?" : roles.left(address)}`;
  };
  update(true);
  return { host, update };
}

it("a busy host drains as soon as the address leaves, and is idle only after a complete count", () => {
  const { host, update } = busyHost();
  host.holds = false;
  expect([update(true), update(), update()]).toEqual(["draining ?", "draining ?", "draining 1"]);
  host.flows = [];
  expect([update(), update(), update()]).toEqual(["draining 1", "draining 1", "idle 0"]);
});

it("changes of routes neither restart a count nor cause one beyond the budget", () => {
  const { host, update } = busyHost();
  host.holds = false;
  for (let tick = 0; tick < 10; tick++) update(true, false);
  expect([update(true, false), host.counts]).toEqual(["draining 1", 1]);
});

it("a count that began before the address came back does not end its next drain", () => {
  const { host, update } = busyHost();
  Object.assign(host, { holds: false, flows: [] });
  update(true);
  Object.assign(host, { holds: true, flows: [flow] });
  expect(update(true)).toBe("holder 0");
  host.holds = false;
  expect([update(true), update(), update()]).toEqual(["draining ?", "draining ?", "draining 1"]);
});

it("a count while the rules are missing keeps the UDP flows of a floating address, and the role", () => {
  let udp: readonly UdpFlow[] | undefined = [flow];
  const roles = new Roles(
    {
      bypassed: () => [],
      holds: () => false,
      counting: () => counting(udp ?? [], 1),
      addressesIn: () => udp && new Set(),
    },
    () => [{ address, peers: [] }],
    systemClock,
  );
  roles.update(true);
  udp = undefined;
  roles.update(false);
  expect([roles.of(address), roles.udpFlows]).toEqual(["draining", [flow]]);
  udp = [];
  roles.update(false);
  expect([roles.of(address), roles.udpFlows]).toEqual(["idle", []]);
});
