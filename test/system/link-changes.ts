/** Changes of a host's devices as shell scripts, and connections of both families that must survive them. */
import { expect } from "vitest";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import type { Client } from "../../services/lab/traffic/driver.ts";
import { families } from "./dual-lab.ts";
import { addressesOf, type LabFixture, until } from "./lab-fixture.ts";
import { expectWhole } from "./live-remap.ts";

/** `announced`: by gratuitous ARP and unsolicited neighbour advertisements, as a bond does. */
export function newLinkAddress(device: string, address: string, how: "announced" | "silent" = "announced"): string {
  const notify = how === "announced" ? 1 : 0;
  return `sysctl -qw net.ipv4.conf.${device}.arp_notify=${notify} net.ipv6.conf.${device}.ndisc_notify=${notify}
ip link set ${device} address ${address}`;
}

/** Moves all addresses and the default routes. `between` runs while no device has them. */
export function moveAddresses(from: string, to: string, between = ""): string {
  return `all=$(ip -4 -o address show ${from} | cut -d' ' -f7; ip -6 -o address show ${from} scope global | awk '{print $4}' | tac)
hops=$(for family in 4 6; do ip -$family route show default | cut -d' ' -f3; done)
ip address flush dev ${from} scope global
${between}
sysctl -qw net/ipv6/conf/${to}/accept_dad=0
ip link set ${to} up
for address in $all; do ip address add $address dev ${to} $(case $address in *:*) echo nodad;; esac); done
for hop in $hops; do ip route replace default via $hop dev ${to}; done`;
}

/** Makes the device a port of a new bridge, which gets its addresses. */
export function intoBridge(device: string, bridge: string): string {
  const same = ["address", "mtu"].map((name) => `${name} $(cat /sys/class/net/${device}/${name})`).join(" ");
  return `ip link add ${bridge} ${same} type bridge mcast_snooping 0
${moveAddresses(device, bridge, `ip link set ${device} master ${bridge}`)}`;
}

/** `ip neighbour flush` repeats until the table is empty, and fails if traffic fills it again ten times. */
export const forgetNeighbours = `ip neighbour | awk '{print "neighbour del", $1, $2, $3}' | ip -force -batch - || true`;

/** Docker and Kubernetes turn this on. */
export function bridgeFiltering(value: 0 | 1): string {
  return `sysctl -qw net.bridge.bridge-nf-call-iptables=${value} net.bridge.bridge-nf-call-ip6tables=${value}`;
}

/** Virtual cables pass several segments as one packet of any size. Afterwards new sockets send each segment by itself. */
export const singleSegments = "ip link set eth0 gso_max_segs 1";

export function runAt(fixture: LabFixture, host: string, script: string): Promise<string> {
  return fixture.exec(host, "sh", "-ec", script);
}

/** Moves the addresses of both families with one command, and returns when both drain. */
export async function remapBoth(fixture: LabFixture, to: string, ...options: readonly string[]): Promise<RemapJson[]> {
  const addresses = families.map((family) => addressesOf[family].publicAddress);
  const common = ["--to", to, "--yes", "--linger=200ms", "--udp-idle=30s", "--wait=draining"];
  const result = await fixture.baton("remap", ...addresses, ...common, ...options);
  if (result.code !== 0) throw new Error(await fixture.explain(result));
  return [...new Map((result.json as RemapJson[]).map((remap) => [remap.id, remap])).values()];
}

/** Cuts the drains, which would otherwise wait for their UDP flows to become idle. */
export async function endDrains(fixture: LabFixture, remaps: readonly RemapJson[], withinMs?: number): Promise<void> {
  await Promise.all(
    remaps.map(async ({ id }) => {
      await fixture.baton("remaps", "cut", id, "--yes");
      await fixture.follow(id, ({ phase }) => phase === "completed", withinMs);
    }),
  );
}

export interface Pace {
  readonly intervalMs: number;
  readonly bytesPerSecond: number;
  /** Time limit for a recovery. */
  readonly withinMs: number;
}

/** Less than a kernel takes to doubt a neighbour that was reachable: 15 s at least. */
const usualPace: Pace = { intervalMs: 50, bytesPerSecond: 1_000_000, withinMs: 14_000 };

/** Connections with small and with full-size packets in both directions, and UDP flows, in both families. */
export class Streams {
  readonly #client: Client;
  readonly #groups: readonly string[];
  readonly #server: string;
  readonly #pace: Pace;

  private constructor(client: Client, groups: readonly string[], server: string, pace: Pace) {
    this.#client = client;
    this.#groups = groups;
    this.#server = server;
    this.#pace = pace;
  }

  static async open(client: Client, name: string, server: string, pace = usualPace): Promise<Streams> {
    const { intervalMs, bytesPerSecond, withinMs: timeoutMs } = pace;
    const groups = families.map((family) => ({ group: `${name} ${family}`, to: addressesOf[family].publicAddress }));
    for (const common of groups) {
      await client.datagrams({ ...common, count: 2, intervalMs });
      await client.open({ ...common, timeoutMs, kind: "echo", count: 2, intervalMs });
      for (const kind of ["download", "upload"] as const)
        await client.open({ ...common, timeoutMs, kind, count: 1, bytesPerSecond });
    }
    const streams = new Streams(
      client,
      groups.map(({ group }) => group),
      server,
      pace,
    );
    await streams.expectProgress();
    return streams;
  }

  /** Twice, because the first answers may have been on their way. */
  async expectProgress(): Promise<void> {
    for (const round of [1, 2]) {
      const before = await this.#answers();
      const stalled = async () => [...(await this.#answers())].filter(([name, now]) => now <= (before.get(name) ?? 0));
      await until(`answers, round ${round}`, this.#pace.withinMs, async () => (await stalled()).length === 0).catch(
        async (cause: unknown) => {
          throw new Error(`no answers: ${(await stalled()).map(([name]) => name).join(", ")}`, { cause });
        },
      );
    }
  }

  /**
   * Expects that no connection has broken, and that no flow has changed its server. Single answers may have come from another
   * address, which a host had just gained.
   */
  async close(): Promise<void> {
    await Promise.all(
      this.#groups.map(async (group) => {
        const { servers } = await this.#client.collect(group, { end: true });
        expect(servers).toEqual({ [this.#server]: 2 });
        for (const kind of await this.#client.close(group)) expectWhole(kind, "closed", this.#server);
      }),
    );
  }

  async #answers(): Promise<ReadonlyMap<string, number>> {
    const answers = new Map<string, number>();
    for (const group of this.#groups) {
      const { kinds, records } = await this.#client.report({ group, records: true });
      for (const kind of kinds) expectWhole(kind, "open", this.#server);
      for (const [index, { kind, bytes }] of records.entries()) answers.set(`${group} ${kind} ${index}`, bytes);
      const { sent, lostAtMs } = await this.#client.collect(group, { end: false });
      answers.set(`${group} datagrams`, sent - lostAtMs.length);
    }
    return answers;
  }
}
