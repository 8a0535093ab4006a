/** A lab in which both public addresses drain, and in which old connections' packets are dropped at one point. */
import { expect, vi } from "vitest";
import { runCommand } from "../../services/lab/command.ts";
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import { type Client, startServer } from "../../services/lab/traffic/driver.ts";
import type { OpenCommand } from "../../services/lab/traffic/protocol.ts";
import type { StallPlace } from "../../src/core/remap/stall-places.ts";
import { DualLab, families } from "./dual-lab.ts";
import { Namespace } from "./kernel/namespace.ts";
import { addressesOf, type LabFixture } from "./lab-fixture.ts";

/** The ports of the lab's servers. baton's test packets have others. */
const requests = "tcp dport {7000-7002,8080}";
const answers = "tcp sport {7000-7002,8080}";
/** Matches the packets between the instances, which have the source's private address. */
const inChannel = (end: "saddr" | "daddr", packets: string): string[] => [
  `ip ${end} ${addressesOf.ipv4.privateOf["vm-a"]} ${packets}`,
  `ip6 ${end} ${addressesOf.ipv6.privateOf["vm-a"]} ${packets}`,
];
const onBridge = "forward priority 0";

export interface Point {
  readonly host: string;
  readonly hooks: readonly string[];
  readonly packets: readonly string[];
  readonly place: StallPlace;
}

export const points = {
  "requests at the gateway": point("gw1", requests, "from-clients", "prerouting priority -400"),
  "requests in the target": point("vm-b", requests, "in-target", "forward priority 10"),
  "requests between the hosts": point("fabric", inChannel("daddr", requests), "to-source", onBridge),
  "requests in the source": point("vm-a", requests, "in-source", "input priority 0", "forward priority 10"),
  "requests in the container": point("container", requests, "behind-source", "input priority 0"),
  "answers in the container": point("container", answers, "behind-source", "output priority 0"),
  "answers in the source, before baton's rules": point("vm-a", answers, "back-in-source", "output priority -400"),
  "answers in the source": point("vm-a", answers, "back-in-source", "postrouting priority 200"),
  "answers between the hosts": point("fabric", inChannel("saddr", answers), "back-to-target", onBridge),
  "large answers between the hosts": point(
    "fabric",
    inChannel("saddr", `${answers} meta length > 200`),
    "back-to-target",
    onBridge,
  ),
  "requests in the tunnel": point("vm-b", requests, "to-source", "postrouting priority 2147483647"),
  "answers in the target": point("vm-b", answers, "back-in-target", "postrouting priority 200"),
  "answers at the gateway": point("gw1", answers, "back-to-clients", "forward priority 10"),
} as const;

function point(
  host: string,
  packets: string | readonly string[],
  place: StallPlace,
  ...hooks: readonly string[]
): Point {
  return { host, hooks, packets: [packets].flat(), place };
}

export type Traffic = Omit<OpenCommand, "do" | "group" | "to">;

/** Connections from these ports of the client are translated to the container. */
export const containerPorts = { first: 20_000, range: "20000-29999" } as const;
export const reportedWithinMs = 10_000;
/** The connections recover at their next retransmission. */
const recovery = { timeout: 30_000, interval: 250 } as const;

export class StallLab implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly dual: DualLab;
  readonly client: Client;
  readonly #resources = new AsyncDisposableStack();
  #container: Namespace | undefined;
  #drains = 0;
  #usesFastPath = true;

  private constructor(dual: DualLab) {
    this.dual = this.#resources.use(dual);
    this.fixture = dual.fixture;
    this.client = dual.fixture.client();
  }

  /** The fabric has room for a tunnel. */
  static async start(theme: string): Promise<StallLab> {
    return new StallLab(await DualLab.start(theme, { mtu: 1600 }));
  }

  /** The name of the connections of the present drain. */
  get group(): string {
    return `drain ${this.#drains}`;
  }

  /** Gives vm-a a container with a server. */
  async addContainer(): Promise<void> {
    const container = this.#resources.use(new Namespace("stall-container"));
    this.#container = container;
    const script = (host: string, ...lines: readonly string[]) => this.#exec(host, "sh", "-ec", lines.join("\n"));
    const addresses = (device: string, last: number) => [
      `ip address add 172.30.0.${last}/24 dev ${device}`,
      `ip address add fd30::${last}/64 dev ${device} nodad`,
      `ip link set ${device} up`,
    ];
    const forwarding = "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";
    await script(
      "vm-a",
      `ip link add pod type veth peer eth0 netns ${container.name}`,
      ...addresses("pod", 1),
      forwarding,
    );
    await script(
      "container",
      ...addresses("eth0", 2),
      "ip route add default via 172.30.0.1",
      "ip route add default via fd30::1",
    );
    const published = `${requests} tcp sport ${containerPorts.range}`;
    await this.fixture.nft(
      "vm-a",
      `table inet published { chain c { type nat hook prerouting priority dstnat; ${published} dnat ip to 172.30.0.2; ${published} dnat ip6 to fd30::2; }; }`,
    );
    this.#resources.use(await startServer(["ip", "netns", "exec", container.name], "container"));
  }

  /** Opens the connections in both families, and moves both addresses from vm-a to vm-b. */
  async drain(traffic: readonly Traffic[], ...options: readonly string[]): Promise<void> {
    await this.open(traffic);
    await this.dual.remap("vm-b", ...options);
  }

  /** Ends the last drain, and opens the connections of the next one. */
  async open(traffic: readonly Traffic[]): Promise<void> {
    if (this.#drains++ > 0) await this.#moveBack();
    for (const family of families)
      for (const kind of traffic) {
        const opened = await this.client.open({ ...kind, group: this.group, to: addressesOf[family].publicAddress });
        expect(opened.flatMap(({ failures }) => Object.keys(failures))).toEqual([]);
      }
  }

  /** A routing rule of its own keeps the target from using the fast path. */
  async useFastPath(uses: boolean): Promise<void> {
    if (uses === this.#usesFastPath) return;
    this.#usesFastPath = uses;
    const rule = `rule ${uses ? "delete" : "add"} to all ipproto sctp table 99`.split(" ");
    for (const family of ["-4", "-6"]) await this.#exec("vm-b", "ip", family, ...rule);
  }

  /** Drops packets until the result is disposed. */
  async drop({ host, hooks, packets }: Omit<Point, "place">): Promise<AsyncDisposable> {
    const table = `table ${host === "fabric" ? "bridge" : "inet"} fault`;
    const rules = packets.map((match) => `${match} drop;`).join(" ");
    const chains = hooks.map((hook, index) => `chain c${index} { type filter hook ${hook}; ${rules} };`);
    await this.#exec(host, "nft", `${table} { ${chains.join(" ")} }`);
    return { [Symbol.asyncDispose]: async () => void (await this.#exec(host, "nft", `delete ${table}`)) };
  }

  /** The first verdict of each drain must name the place, and end after the repair. Returns the longest time until a verdict. */
  async expectReported(at: Point, meanwhile?: (stalled: readonly RemapJson[]) => Promise<void>): Promise<number> {
    let longestMs: number;
    {
      await using _fault = await this.drop(at);
      const droppedMs = Date.now();
      const stalled = await this.#each((id) => this.fixture.follow(id, ({ stall }) => stall !== undefined, 60_000));
      expect(stalled.map(({ stall }) => stall?.place)).toEqual(families.map(() => at.place));
      const waits = stalled.map(({ waitingFor, stall }) =>
        waitingFor.find(({ what }) => what.includes(`${stall?.message}`)),
      );
      const tookMs = waits.map((wait) => Date.parse(wait?.since ?? "") - droppedMs);
      console.log(`${at.place}: reported after ${tookMs.join(" and ")} ms`);
      longestMs = Math.max(...tookMs);
      expect(await this.stalledPlaces()).toEqual(families.map(() => at.place));
      await meanwhile?.(stalled);
    }
    const seen = new Set<string>([at.place]);
    await vi.waitFor(async () => {
      const places = await this.stalledPlaces();
      for (const place of places) seen.add(place);
      expect(places).toEqual([]);
    }, recovery);
    expect([...seen]).toEqual([at.place]);
    return longestMs;
  }

  /** Watches both drains for the time in which a stall would be reported. */
  async expectNoStall(): Promise<void> {
    const watch = (id: string) => this.fixture.follow(id, ({ stall }) => stall !== undefined, reportedWithinMs);
    await this.#each((id) => expect(watch(id)).rejects.toThrow(`not within ${reportedWithinMs} ms`));
  }

  /** Waits until every connection that is not idle has carried data again. */
  async untilAllWork(): Promise<void> {
    const bytes = async () =>
      (await this.client.report({ group: this.group, records: true })).records.filter(
        ({ kind, messages }) => kind !== "echo" || messages > 1,
      );
    const before = new Map((await bytes()).map(({ id, bytes }) => [id, bytes]));
    const stuck = async () => (await bytes()).filter(({ id, bytes }) => bytes === before.get(id));
    await vi.waitFor(async () => expect(await stuck()).toEqual([]), recovery);
  }

  async untilRemaining(count: number, withinMs: number): Promise<void> {
    await this.#each((id) => this.fixture.follow(id, ({ flows }) => flows.remaining === count, withinMs));
  }

  /** According to the coordinator's metrics. */
  async stalledPlaces(): Promise<string[]> {
    const metrics = await this.fixture.exec(
      "coordinator1",
      "curl",
      "-s",
      "--noproxy",
      "*",
      "http://127.0.0.1:9464/metrics",
    );
    expect(metrics).toContain("baton_leading 1");
    return [...metrics.matchAll(/^baton_remap_stalled\{.*place="([a-z-]+)".*\} 1$/gm)].map(([, place]) => `${place}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  async #moveBack(): Promise<void> {
    await this.client.reset(`drain ${this.#drains - 1}`);
    await this.dual.remap("vm-a", "--no-follow", "--wait=completed");
  }

  #each<T>(act: (id: string) => Promise<T>): Promise<T[]> {
    return Promise.all(this.dual.remaps.map(act));
  }

  #exec(host: string, ...command: readonly string[]): Promise<string> {
    const others: Record<string, string | undefined> = {
      container: this.#container?.name,
      fabric: this.fixture.lab.plan.fabricNamespace,
    };
    return runCommand("ip", ["netns", "exec", others[host] ?? this.fixture.namespace(host), ...command]);
  }
}
