/**
 * Imitates MetalLB 0.16 and kube-vip. Both announce from nodes that have a speaker and, with the policy Local, a serving endpoint.
 *
 * MetalLB leaves out nodes with {@link excludeLabel}. In layer 2 it takes the first node, here by name and not by hash. With
 * BGP it takes all, here by a route with several next hops. kube-vip ignores the label. Its leader has the addresses on a device,
 * and stays as long as it can.
 */
import { setTimeout as delay } from "node:timers/promises";
import { familyOf, type IpAddress } from "../../src/core/flow/address.ts";
import { type Cluster, eventually, type NodeName, nodeNames } from "./cluster.ts";
import { type Device, Responder } from "./responder.ts";
import { type Service, services } from "./services.ts";
import type { View } from "./view.ts";

export const excludeLabel = "node.kubernetes.io/exclude-from-external-load-balancers";
const tickMs = 50;
const electionMs = 1_000;
const repetitionsMs = [0, 1_100, 2_200, 3_300, 4_400];

type Nodes = readonly NodeName[];

export class Speakers implements AsyncDisposable {
  readonly #cluster: Cluster;
  readonly #view: View;
  readonly #responders: ReadonlyMap<NodeName, Responder>;
  /** A Service has no entry while its addresses move. */
  readonly #announcing = new Map<Service, Nodes>(services.map((service) => [service, []]));
  readonly #loops: Promise<unknown>;
  #running: Nodes = nodeNames;
  #hasEnded = false;

  private constructor(cluster: Cluster, view: View, responders: ReadonlyMap<NodeName, Responder>) {
    this.#cluster = cluster;
    this.#view = view;
    this.#responders = responders;
    this.#loops = Promise.all([this.#answer(), ...services.map((service) => this.#follow(service))]);
  }

  static async start(cluster: Cluster, view: View): Promise<Speakers> {
    const responders = new Map<NodeName, Responder>();
    for (const node of nodeNames) {
      const [device] = JSON.parse(await cluster.on(node, "ip -json link show eth0")) as [Device];
      responders.set(node, new Responder(cluster.networkOf(node), device));
    }
    return new Speakers(cluster, view, responders);
  }

  /** Stops the speakers of all other nodes, and waits until the addresses have moved. */
  async runOn(...nodes: Nodes): Promise<void> {
    this.#running = nodes;
    await this.settled();
  }

  settled(): Promise<void> {
    return eventually("the addresses have moved", () =>
      services.every((service) => this.#announcing.get(service)?.join() === this.#elect(service).join()),
    );
  }

  announcing(service: Service): Nodes {
    return this.#announcing.get(service) ?? [];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#hasEnded = true;
    await this.#loops;
    for (const responder of this.#responders.values()) responder[Symbol.dispose]();
  }

  #elect(service: Service): Nodes {
    const serving = service.policy === "Local" ? this.#view.endpoints(service, "serving") : nodeNames;
    const able = this.#running.filter((node) => serving.includes(node));
    if (service.announcer === "kube-vip") {
      const candidates = able.filter((node) => this.#view.readyPod("kube-vip", node) !== undefined);
      return [...this.announcing(service).filter((node) => candidates.includes(node)), ...candidates].slice(0, 1);
    }
    const included = able.filter(
      (node) =>
        this.#view.readyPod("speaker", node) !== undefined && this.#view.label(node, excludeLabel) === undefined,
    );
    return service.announcer === "ecmp" ? included : included.slice(0, 1);
  }

  async #answer(): Promise<void> {
    while (!this.#hasEnded) {
      for (const responder of this.#responders.values()) responder.answer();
      await delay(tickMs);
    }
  }

  async #follow(service: Service): Promise<void> {
    let dueMs: number[] = [];
    while (!this.#hasEnded) {
      const [from, to] = [this.announcing(service), this.#elect(service)];
      if (from.join() !== to.join()) {
        this.#announcing.delete(service);
        await this.#move(service, from, to);
        this.#announcing.set(service, to);
        dueMs = service.announcer === "ecmp" ? [] : repetitionsMs.map((afterMs) => performance.now() + afterMs);
      }
      if ((dueMs[0] ?? Infinity) <= performance.now()) {
        dueMs.shift();
        for (const node of to) for (const address of service.addresses) this.#responders.get(node)?.announce(address);
      }
      await delay(tickMs);
    }
  }

  async #move({ announcer, addresses }: Service, from: Nodes, to: Nodes): Promise<void> {
    const forEach = (command: (address: IpAddress) => string) => addresses.map(command).join("; ");
    if (announcer === "layer2") {
      for (const address of addresses) {
        for (const node of from) this.#responders.get(node)?.addresses.delete(address);
        for (const node of to) this.#responders.get(node)?.addresses.add(address);
      }
    } else if (announcer === "ecmp") {
      await this.#cluster.sh(forEach((address) => `ip route replace ${route(address, to)}`));
    } else {
      const remove = forEach((address) => `ip address delete ${address} dev eth0`);
      const add = forEach((address) => `ip address add ${address} dev eth0 preferred_lft 0`);
      for (const node of from) await Promise.all([this.#cluster.on(node, remove), delay(electionMs)]);
      for (const node of to) await this.#cluster.on(node, add);
    }
  }
}

function route(address: IpAddress, nodes: Nodes): string {
  if (nodes.length === 0) return `blackhole ${address}`;
  const network = familyOf(address) === 4 ? "10.0.1." : "fd00:1::";
  return `${address} ${nodes.map((node) => `nexthop via ${network}1${node.slice(1)}`).join(" ")}`;
}
