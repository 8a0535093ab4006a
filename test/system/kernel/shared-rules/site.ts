/**
 * A client, a host and its peer on one segment. Only the host has baton's rules, as the target or the source of a drain. The peer
 * counts the client's segments that reach it, and the replies to them.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { AgentState, LinkId } from "../../../../src/core/node/state.ts";
import {
  drainState,
  type Form,
  hostAddress,
  ownOf,
  type Phase,
  peerAddress,
  peerLinkAddress,
  peerNetwork,
  servedOf,
} from "../../../support/drain-states.ts";
import { ip } from "../../../unit/host/dataplane/agent-states.ts";
import { until } from "../../lab-fixture.ts";
import { Actor } from "../actor.ts";
import { Namespace } from "../namespace.ts";
import type { HostCalls } from "./host.script.ts";
import type { Ends, SenderCalls } from "./sender.script.ts";

/** The client's end of the connection that it has with each address. */
export const flow = { peer: ip("198.51.100.2"), peerPort: 40_000, port: 80 } as const;
const router = "10.77.0.1";

/** The client sends to a target, and a source replies. */
export type Direction = "request" | "reply";

export class Site implements AsyncDisposable {
  readonly host: Namespace;
  readonly peer: Namespace;
  readonly #form: Form;
  readonly #resources = new AsyncDisposableStack();
  readonly #client: Namespace;
  readonly #directory = mkdtempSync(join(tmpdir(), "baton-t-shared-"));
  readonly #senders = new Map<Direction, Actor<SenderCalls>>();
  #agent: Actor<HostCalls> | undefined;

  private constructor(form: Form) {
    this.#form = form;
    this.#resources.defer(() => rmSync(this.#directory, { recursive: true }));
    this.host = this.#resources.use(new Namespace("shared-host"));
    this.#client = this.#resources.use(new Namespace("shared-client"));
    this.peer = this.#resources.use(new Namespace("shared-peer"));
  }

  /** @param count of the addresses that the host may get */
  static async start(form: Form, count: number, fastPath = true): Promise<Site> {
    await using starting = new AsyncDisposableStack();
    const site = starting.use(new Site(form));
    site.#cable(count);
    site.#agent = site.#resources.use(await Actor.start<HostCalls>(site.host, "shared-rules/host.script.ts"));
    await site.restart(fastPath);
    starting.move();
    return site;
  }

  get agent(): Actor<HostCalls> {
    if (this.#agent === undefined) throw new Error("the site has not started");
    return this.#agent;
  }

  restart(fastPath = true): Promise<void> {
    return this.agent.call("open", join(this.#directory, "sysctls.json"), fastPath);
  }

  /** Kills the agent. */
  stop(): Promise<void> {
    return this.agent[Symbol.asyncDispose]();
  }

  stateOf(...phases: readonly Phase[]): AgentState {
    return drainState(this.#form, phases);
  }

  apply(...phases: readonly Phase[]): Promise<void> {
    return this.agent.call("apply", this.stateOf(...phases));
  }

  async send(direction: Direction, links: readonly LinkId[]): Promise<void> {
    await (await this.#sender(direction)).call("send", this.#ends(direction, links));
  }

  /** Sends a segment for each link, and returns the links whose segments the peer has got. That of the last link must arrive. */
  async passing(direction: Direction, links: readonly LinkId[]): Promise<LinkId[]> {
    this.peer.exec("nft", "flush set ip witness arrived");
    let arrived: LinkId[] = [];
    // A segment may wait for a neighbour's answer. So the result is that of a second pass, which finds them all known.
    for (let pass = 0; pass < 2; pass++) {
      await this.send(direction, links);
      await until("the last link's segment", 10_000, () => {
        const counts = this.arrivals(direction, links);
        arrived = links.filter((_, index) => (counts[index] ?? 0) > 0);
        return (counts.at(-1) ?? 0) > pass;
      });
    }
    return arrived;
  }

  /** Floods the links while `work` runs, and returns how many segments were sent and how many of them the peer has not got. */
  async flood(direction: Direction, links: readonly LinkId[], work: () => Promise<void>) {
    const sender = await this.#sender(direction);
    this.peer.exec("nft", "flush set ip witness arrived");
    const flooding = sender.call("flood", this.#ends(direction, links));
    try {
      await work();
    } finally {
      await sender.call("stop");
    }
    const sent = (await flooding) * links.length;
    return { sent, missed: this.arrivals(direction, links).reduce((left, packets) => left - packets, sent) };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #ends(direction: Direction, links: readonly LinkId[]): Ends[] {
    const { peer, peerPort, port } = flow;
    return links
      .map((link) => ownOf(this.#form, link))
      .map((own) =>
        direction === "request"
          ? { source: peer, sourcePort: peerPort, destination: own, destinationPort: port }
          : { source: own, sourcePort: port, destination: peer, destinationPort: peerPort },
      );
  }

  /** How many segments of each link the peer has got. */
  arrivals(direction: Direction, links: readonly LinkId[]): number[] {
    const listing = this.peer.exec("nft", "list set ip witness arrived").matchAll(/([\d.]+) counter packets (\d+)/g);
    const counts = new Map(Array.from(listing, ([, address, packets]) => [address, Number(packets)]));
    return links.map((link) => counts.get((direction === "request" ? servedOf : ownOf)(this.#form, link)) ?? 0);
  }

  async #sender(direction: Direction): Promise<Actor<SenderCalls>> {
    const place = direction === "request" ? this.#client : this.host;
    const sender =
      this.#senders.get(direction) ??
      this.#resources.use(await Actor.start<SenderCalls>(place, "shared-rules/sender.script.ts"));
    this.#senders.set(direction, sender);
    return sender;
  }

  #cable(count: number): void {
    const [client, peer, { host }] = [this.#client, this.peer, this];
    client.exec("sysctl", "-qew", "net.bridge.bridge-nf-call-iptables=0");
    client.ip("link add lan up type bridge");
    for (const address of [`${router}/16`, flow.peer]) client.ip(`addr add ${address} dev lan`);
    for (const [name, place, address, linkAddress] of [
      ["host", host, hostAddress, "02:00:00:00:00:0b"],
      ["peer", peer, peerAddress, peerLinkAddress],
    ] as const) {
      client.ip(`link add ${name} up master lan type veth peer name eth0 address ${linkAddress} netns ${place.name}`);
      place.ip("link set eth0 up");
      place.ip(`addr add ${address}/16 dev eth0`);
      place.ip(`route add default via ${router}`);
    }
    for (const network of ["203.0.0.0/16", "10.77.1.0/24"]) client.ip(`route add ${network} via ${hostAddress}`);
    client.exec(
      "nft",
      "table ip silent { chain input { type filter hook input priority 0; meta l4proto tcp drop; }; }",
    );
    peer.ip(`route add local ${peerNetwork} dev lo`);
    peer.exec(
      "nft",
      `table ip witness {
        set arrived { type ipv4_addr; flags dynamic; counter; }
        chain arrivals {
          type filter hook prerouting priority raw
          tcp sport ${flow.peerPort} update @arrived { ip daddr } drop
          tcp dport ${flow.peerPort} update @arrived { ip saddr } drop
        }
      }`,
    );
    if (this.#form === "on a LAN") return;
    const input = Array.from({ length: count }, (_, index) => `addr add ${ownOf(this.#form, index + 1)}/16 dev eth0\n`);
    execFileSync("ip", ["-n", host.name, "-batch", "-"], { input: input.join("") });
  }
}
