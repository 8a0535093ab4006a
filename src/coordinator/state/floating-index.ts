/** The floating addresses that agents have reported to this leader. The store has nothing about them. */
import type { BatonError, ErrorCode } from "../../core/api/error.ts";
import type { FloatingAddressView } from "../../core/api/views.ts";
import { type IpAddress, sortedIpAddresses } from "../../core/flow/address.ts";
import type { FloatingReport } from "../../core/node/status.ts";
import type { AgentFacts } from "../../core/remap/world.ts";
import { addressesOf } from "./host-index.ts";

type Reporter = Pick<AgentFacts, "name" | "connected" | "hello" | "status">;

interface Host {
  readonly agent: Reporter;
  readonly report: FloatingReport;
}

export class FloatingIndex {
  /** Only agents with floating addresses. */
  readonly #agents = new Map<string, Reporter>();

  /** Without `agent`, the agent is forgotten. */
  set(name: string, agent: Reporter | undefined): void {
    if (agent?.status.floating === undefined) this.#agents.delete(name);
    else this.#agents.set(name, agent);
  }

  /** The addresses that this instance may hold. */
  addressesOf(instance: string): readonly IpAddress[] {
    return this.#agents.get(instance)?.status.floating?.map(({ address }) => address) ?? [];
  }

  /** In the order of their numbers. `instance`: only addresses that it may hold; empty: all. */
  views(instance: string): FloatingAddressView[] {
    const hosts = Map.groupBy(this.#hosts(), ({ report }) => report.address);
    const addresses = sortedIpAddresses(instance === "" ? hosts.keys() : this.addressesOf(instance));
    return addresses.map((address) => viewOf(address, hosts.get(address) ?? []));
  }

  /** The names of the address's hosts, holders first. The addresses of peers that have not reported follow them. */
  hostsOf(address: IpAddress): readonly string[] {
    const hosts = this.#hosts().filter(({ report }) => report.address === address);
    hosts.sort((left, right) => Number(right.report.holds) - Number(left.report.holds));
    const reported = new Set(hosts.flatMap(({ agent }) => addressesOf(agent.hello)));
    const others = new Set(hosts.flatMap(({ report }) => report.peers.filter((peer) => !reported.has(peer))));
    return [...hosts.map(({ agent }) => agent.name), ...others];
  }

  /** Why baton neither maps nor moves the address; undefined if it is no floating address. */
  refusal(address: IpAddress, code: ErrorCode): BatonError | undefined {
    const names = this.#hosts().flatMap(({ agent, report }) => (report.address === address ? [agent.name] : []));
    if (names.length === 0) return undefined;
    const found = `${address} is a floating address of ${names.join(", ")}, so baton neither maps nor moves it`;
    const next = "move it with the software that holds it, or remove it with baton floating rm on each of these hosts";
    return { code, message: `${found}: ${next}` };
  }

  /** By name. */
  #hosts(): Host[] {
    const agents = [...this.#agents.values()].sort((left, right) => (left.name < right.name ? -1 : 1));
    return agents.flatMap((agent) => (agent.status.floating ?? []).map((report) => ({ agent, report })));
  }
}

function viewOf(address: IpAddress, hosts: readonly Host[]): FloatingAddressView {
  const peers = new Set(hosts.flatMap(({ report }) => report.peers));
  return {
    address,
    hosts: hosts.map(({ agent: { name, connected, hello }, report: { holds, connectionsLeft } }) => ({
      instance: name,
      connected,
      holds,
      connectionsLeft,
      ownAddresses: addressesOf(hello).filter((own) => peers.has(own)),
    })),
  };
}
