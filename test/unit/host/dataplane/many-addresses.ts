/** Multiplies the states of the other fixtures, as on a host with many addresses. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentState } from "../../../../src/core/node/state.ts";
import type { AgentHost } from "../../../../src/host/dataplane/agent/agent-host.ts";
import { host, ip } from "./agent-states.ts";
import { prefix } from "./gateway-states.ts";

/** The fixtures' links have ids below this number. */
const linksPerCopy = 10;

function mapLeaves<T>(value: T, change: (leaf: unknown, key: string) => unknown, key = ""): T {
  if (Array.isArray(value)) return value.map((item) => mapLeaves(item, change, key)) as T;
  if (typeof value !== "object" || value === null) return change(value, key) as T;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, mapLeaves(item, change, name)])) as T;
}

/** The copy has links, a public address and private ones of its own. On a LAN, all copies share the hosts' addresses. */
function copyOf(state: AgentState, index: number, isOnLan: boolean): Pick<AgentState, "addresses" | "links"> {
  const address = ip(`203.0.${index}.10`);
  const { addresses, links } = mapLeaves(state, (leaf, key) => {
    if (key === "id" || key === "link") return Number(leaf) + linksPerCopy * index;
    if (key === "address") return address;
    return typeof leaf === "string" && !isOnLan ? leaf.replace(/^10\.77\.0\./, `10.77.${index}.`) : leaf;
  });
  if (!isOnLan) return { addresses, links };
  return {
    addresses: addresses.map((one) => ({ ...one, private: address, onHost: { hostAddress: one.private } })),
    links: links.map((link) => ({ ...link, localPrivate: address, hostAddress: link.localPrivate })),
  };
}

export function multiplied(state: AgentState, count: number, isOnLan = false): { state: AgentState; host: AgentHost } {
  const copies = Array.from({ length: count }, (_, index) => copyOf(state, index, isOnLan));
  const addresses = copies.flatMap((copy) => copy.addresses);
  const links = copies.flatMap((copy) => copy.links);
  const own: IpAddress[] = [...addresses.map((one) => one.private), ...links.map((link) => link.localPrivate)];
  const watches = addresses.map(({ address, generation }) => ({
    address,
    generation,
    ports: ["tcp/80" as const],
    isSource: false,
    isAnnounced: true,
  }));
  return {
    state: {
      ...state,
      fabric: [prefix("10.77.0.0/16")],
      addresses,
      links,
      clientWatches: watches,
      baselineWatches: watches,
    },
    host: { ...host, deviceOf: new Map([...host.deviceOf, ...own.map((one) => [one, "eth0"] as const)]) },
  };
}
