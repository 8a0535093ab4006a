/** The three ways in which a host gives many addresses to a second host. */
import { writeFileSync } from "node:fs";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { floatingAddressesMax } from "../../../src/host/dataplane/floating/layout.ts";
import { vrrpInstance } from "../../support/keepalived.ts";
import { until } from "../../support/until.ts";
import { Lan } from "../../system/floating/lan.ts";
import { baton } from "../../system/floating/site.ts";
import { numbered, startCrowdedCluster } from "../../system/many-addresses/crowded-cluster.ts";
import { withinMs } from "../../system/operated-lab.ts";

export interface Hosts {
  readonly addresses: readonly string[];
  readonly client: Client;
  readonly names: { readonly client: string; readonly source: string; readonly target: string };
  namespace(name: string): string;
  /** Returns when the move has begun. */
  move(): Promise<unknown>;
}

interface Way {
  readonly addressesMax: number;
  start(count: number, resources: AsyncDisposableStack): Promise<Hosts>;
}

export const ways = {
  keepalived: { addressesMax: 1_000, start: (count, resources) => startPair(count, false, resources) },
  pair: { addressesMax: floatingAddressesMax, start: (count, resources) => startPair(count, true, resources) },
  cluster: { addressesMax: 1_000, start: startCluster },
} as const satisfies Record<string, Way>;

async function startPair(count: number, hasBaton: boolean, resources: AsyncDisposableStack): Promise<Hosts> {
  const lan = resources.use(new Lan(4));
  const addresses = [lan.address, ...Array.from({ length: count - 1 }, (_, index) => numbered(index))];
  lan.sh("router", "ip route add 10.78.0.0/22 dev eth0");
  // An advertisement has room for 20 addresses.
  const more = count === 1 ? "" : `virtual_ipaddress_excluded {\n${addresses.slice(1).join("\n")}\n}`;
  for (const [at, host] of lan.hosts.entries()) {
    const base = lan.directory(host);
    writeFileSync(
      `${base}.conf`,
      `${vrrpInstance({ priority: 150 - 50 * at, addresses: [`${lan.address}/24`], more })}\n`,
    );
    lan.start(
      `keepalived-${host}`,
      host,
      "keepalived",
      "-nlP",
      "-f",
      `${base}.conf`,
      "-p",
      `${base}.pid`,
      "-r",
      `${base}.vrrp`,
    );
    await lan.serve(host);
    await lan.untilHeldBy("lb1");
    if (!hasBaton) continue;
    const peer = lan.own(lan.hosts[1 - at] ?? "");
    const { code, stderr } = await lan.floating(
      host,
      "add",
      "--from",
      "keepalived",
      "--file",
      `${base}.conf`,
      "--peer",
      peer,
      "--keep",
      "planned",
      // With the lab's UDP server, the drain would first watch for quiet clients.
      "--ports",
      "tcp/1-65535",
    );
    if (code !== 0) throw new Error(`baton floating add: ${stderr}`);
    lan.startAgent(host);
  }
  for (const host of hasBaton ? lan.hosts : []) await lan.untilHealthy(host);
  await until("the backup to wait", withinMs, () => lan.log("keepalived-lb2").includes("BACKUP"));
  return {
    addresses,
    client: lan.client("far"),
    names: { client: "far", source: "lb1", target: "lb2" },
    namespace: (name) => lan.namespaceOf(name),
    async move() {
      if (hasBaton) lan.start("drain", "lb1", baton, "drain", "--directory", lan.directory("lb1"));
      else lan.signal("keepalived-lb1", "SIGTERM");
    },
  };
}

async function startCluster(count: number, resources: AsyncDisposableStack): Promise<Hosts> {
  const { lab, addresses } = resources.use(await startCrowdedCluster("lan", count));
  return {
    addresses,
    client: lab.fixture.client(),
    names: { client: "client1", source: "vm-a", target: "vm-b" },
    namespace: (name) => lab.fixture.namespace(name),
    move: () => lab.calls.drain({ source: "vm-a", ignorePorts: [] }),
  };
}
