/** A floating move behind a router that has a stateful firewall for each host, as a provider has. */
import { join } from "node:path";
import { expect } from "vitest";
import { rehearsed } from "../edges/rehearsed.ts";
import { until } from "../lab-fixture.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";

export async function expectFirstPackets(family: 4 | 6, server: "host" | "container"): Promise<void> {
  await using lan = new Lan(family);
  const ip = family === 4 ? "ip" : "ip6";
  const moveTo = (holder: string): void => {
    const zoneOf = (host: string): string => `ct zone set ${1 + lan.hosts.indexOf(host)}`;
    const zones = lan.hosts.map(
      (host) => `ether saddr ${lan.sh(host, "cat /sys/class/net/eth0/address").trim()} ${zoneOf(host)}`,
    );
    lan.move(holder);
    lan.sh(
      "router",
      `nft 'flush ruleset; table ${ip} provider {
        chain zones { type filter hook prerouting priority raw; iifname eth1 ${zoneOf(holder)}; ${zones.join("; ")}; }
        chain group { type filter hook forward priority 0; iifname eth1 ct state invalid drop; }; }'`,
    );
  };
  for (const host of lan.hosts) {
    const place = server === "host" ? host : lan.addContainer(host);
    // The responder listens on all addresses, and only a cluster's agent corrects the source of its datagrams.
    const source = `type filter hook output priority raw; udp sport 7000 ${ip} saddr set ${lan.address}`;
    lan.sh(host, `nft 'table ${ip} responder { chain c { ${source}; }; }'`);
    lan.start(`responder-${host}`, place, process.execPath, join(import.meta.dirname, "responder.script.ts"), host);
    await until("the responder", withinMs, () => lan.sh(place, "ss -Hlun").includes(":7000"));
  }
  moveTo("lb1");
  await lan.install();
  const { kinds } = await rehearsed(lan.inside("far"), [lan.address, "--port", "7000", "--hold", "8s"], () =>
    moveTo("lb2"),
  );
  expect(
    kinds.filter(({ faults }) => faults.length > 0),
    lan.log("agent-lb1"),
  ).toEqual([]);
  expect(kinds).toHaveLength(9);
}
