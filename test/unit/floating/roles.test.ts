import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { UdpFlow } from "../../../src/floating/census.ts";
import { Roles } from "../../../src/floating/roles.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

const address = "10.0.1.100" as IpAddress;
const flow: UdpFlow = { address, client: "10.0.2.2" as IpAddress, clientPort: 40_000, port: 7_003 };

it("a count while the rules are missing keeps the UDP flows of a floating address, and the role", () => {
  let udp: readonly UdpFlow[] | undefined = [flow];
  const roles = new Roles(
    {
      bypassed: () => [],
      holds: () => false,
      connections: () => new Map([[address, { sockets: [], translated: [], udp: udp ?? [] }]]),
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
