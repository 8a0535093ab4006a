/** The desired states of agent-states.ts with IPv6 addresses: 10.77.0.11 becomes fd77::11. */
import type { AgentState } from "../../../../src/core/node/state.ts";
import { host, states } from "./agent-states.ts";

export function withIpv6Addresses<T>(value: T): T {
  const text = (found: string) =>
    found
      .replace(/^10\.77\.0\.(\d+)$/, (_, last) => (last === "0" ? "fd77::" : `fd77::${last}`))
      .replace("203.0.113.10", "2001:db8::10");
  if (typeof value === "string") return text(value) as T;
  if (Array.isArray(value)) return value.map(withIpv6Addresses) as T;
  if (value === null || typeof value !== "object") return value;
  const entries = Object.entries(value).map(([key, inner]) => [key, withIpv6Addresses(inner)] as const);
  const result = Object.fromEntries(entries);
  return ("length" in result && result["address"] === "fd77::" ? { ...result, length: 64 } : result) as T;
}

export const ipv6States: Readonly<Record<keyof typeof states, AgentState>> = withIpv6Addresses(states);

export const ipv6Host = { ...host, deviceOf: new Map([...host.deviceOf].map(withIpv6Addresses)) };

/** One host with an address of each family in the same phase. */
export function bothFamilies(name: keyof typeof states): AgentState {
  const [ipv4, ipv6] = [states[name], ipv6States[name]];
  return {
    ...ipv4,
    fabric: [...ipv4.fabric, ...ipv6.fabric],
    addresses: [...ipv4.addresses, ...ipv6.addresses.map((address) => onLink6(address))],
    links: [...ipv4.links, ...ipv6.links.map((link) => ({ ...link, id: 6 }))],
  };
}

function onLink6(address: AgentState["addresses"][number]): AgentState["addresses"][number] {
  const { egress, follows } = address;
  return {
    ...address,
    egress: egress.kind === "normal" ? egress : { ...egress, link: 6 },
    follows: follows.map((follow) => ({ ...follow, link: 6 })),
  };
}

export const bothFamiliesHost = { ...host, deviceOf: new Map([...host.deviceOf, ...ipv6Host.deviceOf]) };
