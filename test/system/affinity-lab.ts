/** A lab of both families with three clients, in which each instance has a container behind its own NAT. */
import type { RemapJson } from "../../services/lab/demo/baton.ts";
import type { Protocol } from "../../src/core/flow/flow.ts";
import { families, instances } from "./dual-lab.ts";
import { Actor } from "./kernel/actor.ts";
import type { NamedServerCalls } from "./kernel/named-server.script.ts";
import { Namespace } from "./kernel/namespace.ts";
import { addressesOf, LabFixture } from "./lab-fixture.ts";

export const clients = ["client1", "client2", "client3"] as const;
export type ClientName = (typeof clients)[number];
type Instance = (typeof instances)[number];
type Place = ClientName | Instance | `${Instance}-container`;

export const publicAddresses = families.map((family) => addressesOf[family].publicAddress);
/** The instances translate this port to `inner` of their containers. */
export const published = { port: 6_300, inner: 80 } as const;

export class AffinityLab implements AsyncDisposable {
  readonly fixture: LabFixture;
  readonly #actors = new Map<Place, Actor<NamedServerCalls>>();
  readonly #resources = new AsyncDisposableStack();
  #remaps: readonly string[] = [];

  private constructor(fixture: LabFixture) {
    this.fixture = this.#resources.use(fixture);
  }

  static async start(theme: string): Promise<AffinityLab> {
    await using resources = new AsyncDisposableStack();
    const lab = resources.use(
      new AffinityLab(await LabFixture.start(theme, { family: "dual", clients: 3, mtu: 1600 })),
    );
    for (const instance of instances) await lab.#addContainer(instance);
    for (const host of [...clients, ...instances]) await lab.#addActor(host, lab.fixture.namespace(host));
    for (const host of [...clients, ...instances]) await lab.fixture.nft(host, arrivalsTable);
    resources.move();
    return lab;
  }

  at(place: Place): Actor<NamedServerCalls> {
    const actor = this.#actors.get(place);
    if (actor === undefined) throw new RangeError(`${place} has no actor`);
    return actor;
  }

  /** The distinct results of a new flow in each protocol and family. */
  async ask(client: ClientName, port: number, protocols: readonly Protocol[] = ["tcp", "udp"]): Promise<string[]> {
    const asked = protocols.flatMap((protocol) =>
      publicAddresses.map((address) => this.at(client).call("ask", protocol, address, port)),
    );
    return [...new Set(await Promise.all(asked))];
  }

  /** Moves both addresses to vm-b, and waits until they drain. */
  async remap(...options: readonly string[]): Promise<void> {
    const result = await this.fixture.baton("remap", ...publicAddresses, "--to=vm-b", "--wait=draining", ...options);
    if (result.code !== 0) throw new Error(await this.fixture.explain(result));
    this.#remaps = [...new Set((result.json as RemapJson[]).map(({ id }) => id))];
  }

  completed(): Promise<RemapJson[]> {
    return Promise.all(this.#remaps.map((id) => this.fixture.follow(id, ({ phase }) => phase === "completed")));
  }

  /** The senders and protocols of the packets that have reached a host, as "address protocol", sorted. */
  async arrivals(host: ClientName | Instance): Promise<string[]> {
    const listed = await this.fixture.exec(host, "nft", "-n", "list table inet arrivals");
    return [...listed.matchAll(/([\da-f.:]{7,}) \. (\d+)/g)].map(([, from, number]) => `${from} ${number}`).sort();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  async #addActor(place: Place, name: string): Promise<void> {
    const actor = await Actor.start<NamedServerCalls>({ name }, "named-server.script.ts");
    this.#actors.set(place, this.#resources.use(actor));
  }

  async #addContainer(instance: Instance): Promise<void> {
    const container = this.#resources.use(new Namespace(`affinity-${instance}`));
    const atHost = (command: string) => this.fixture.exec(instance, ...command.split(" "));
    await atHost("sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1");
    await atHost(`ip link add pod0 up type veth peer name eth0 netns ${container.name}`);
    container.ip("link set eth0 up");
    for (const [network, length] of [
      ["172.30.0.", "24"],
      ["fd30::", "64 nodad"],
    ]) {
      await atHost(`ip addr add ${network}1/${length} dev pod0`);
      container.ip(`addr add ${network}2/${length} dev eth0`);
      container.ip(`route add default via ${network}1`);
    }
    const asked = `fib daddr type local meta l4proto { tcp, udp } th dport ${published.port}`;
    await this.fixture.nft(
      instance,
      `table inet containers { chain publish {
        type nat hook prerouting priority dstnat
        ${asked} dnat ip to 172.30.0.2:${published.inner}
        ${asked} dnat ip6 to [fd30::2]:${published.inner}
      }; }`,
    );
    await this.#addActor(`${instance}-container`, container.name);
  }
}

/** Notes pings, GRE and ESP, and drops the last two. */
const arrivalsTable = `table inet arrivals {
  set ipv4 { type ipv4_addr . inet_proto; flags dynamic; }
  set ipv6 { type ipv6_addr . inet_proto; flags dynamic; }
  chain note {
    update @ipv4 { ip saddr . meta l4proto }
    update @ipv6 { ip6 saddr . meta l4proto }
  }
  chain input {
    type filter hook input priority 2147483646
    icmp type echo-request jump note
    icmpv6 type echo-request jump note
    meta l4proto { 47, 50 } jump note
    meta l4proto { 47, 50 } drop
  }
}`;
