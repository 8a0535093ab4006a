/** The addresses and connections that need an instance. src/core/maintenance decides whether its host may be switched off. */
import type { Cause } from "./cause.ts";

/** Why clients of an address depend on an instance. */
export interface Use {
  readonly instance: string;
  readonly address: string;
  readonly kind:
    | "holds"
    | "taken"
    | "relays"
    | "arriving"
    | "leaving"
    | "floating"
    | "floating-connections"
    | "floating-packets";
  /** Absent: the address, without the ports that have a mapping of their own. */
  readonly ports?: readonly string[] | undefined;
  readonly remap?: string;
}

interface Mapping {
  readonly instance: string;
  readonly relay?: string;
}

interface MappedAddress extends Mapping {
  readonly address: string;
  readonly takenBy?: string;
  readonly ports?: readonly (Mapping & { readonly port: string })[];
}

interface RemapOutline {
  readonly id: string;
  readonly address: string;
  readonly source: string;
  readonly target: string;
  readonly phase: string;
  readonly policy: { readonly ports?: readonly string[] };
}

interface FloatingHost {
  readonly instance: string;
  readonly holds: boolean;
  readonly connectionsLeft: number;
  /** A neighbour still sends to it. Only the host itself knows that. */
  readonly stillAddressed?: boolean;
}

interface FloatingAddress {
  readonly address: string;
  readonly hosts: readonly FloatingHost[];
}

export interface UseFacts {
  readonly addresses: readonly MappedAddress[];
  /** At least the open ones. */
  readonly remaps: readonly RemapOutline[];
  readonly floating?: readonly FloatingAddress[];
}

export function allUses({ addresses, remaps, floating = [] }: UseFacts): Use[] {
  return [...addresses.flatMap(usesByMappings), ...remaps.flatMap(usesByRemap), ...floating.flatMap(usesByFloating)];
}

/** Empty: the instance is free. */
export function usesOf(instance: string, facts: UseFacts): Use[] {
  return allUses(facts).filter((use) => use.instance === instance);
}

/** Empty: the source serves nothing of what the remap has moved. It may still be the relay. */
export function usesOfSource({ address, source, target, policy }: RemapOutline, facts: UseFacts): Use[] {
  if (source === target) return [];
  const own = facts.addresses.filter((one) => one.address === address);
  const apart = own.flatMap(({ ports = [] }) => ports.map(({ port }) => port));
  const isMoved = ({ ports }: Use): boolean =>
    policy.ports?.some((port) => ports?.includes(port) ?? !apart.includes(port)) ?? ports === undefined;
  const remaps = facts.remaps.filter((one) => one.address === address);
  return usesOf(source, { addresses: own, remaps }).filter((use) => use.kind !== "relays" && isMoved(use));
}

function usesByMappings(mapped: MappedAddress): Use[] {
  const { address, takenBy } = mapped;
  const taken: Use[] = takenBy === undefined ? [] : [{ instance: takenBy, address, kind: "taken" }];
  const usesBy = ({ instance, relay }: Mapping, ports?: readonly string[]): Use[] => [
    { instance, address, ports, kind: "holds" },
    ...(relay === undefined ? [] : [{ instance: relay, address, ports, kind: "relays" } as const]),
  ];
  return [...usesBy(mapped), ...taken, ...(mapped.ports ?? []).flatMap((mapping) => usesBy(mapping, [mapping.port]))];
}

/** After the switch, the mapping says whether the target still has the address. */
function usesByRemap({ id, address, source, target, phase, policy }: RemapOutline): Use[] {
  const use = { address, ports: policy.ports, remap: id };
  const leaving: Use = { ...use, instance: source, kind: "leaving" };
  if (["preparing", "arming", "switching"].includes(phase))
    return [leaving, { ...use, instance: target, kind: "arriving" }];
  return phase === "draining" || phase === "finalizing" ? [leaving] : [];
}

function usesByFloating({ address, hosts }: FloatingAddress): Use[] {
  return hosts.flatMap(({ instance, holds, connectionsLeft, stillAddressed }): Use[] => {
    if (holds) return [{ instance, address, kind: "floating" }];
    if (connectionsLeft > 0) return [{ instance, address, kind: "floating-connections" }];
    return stillAddressed ? [{ instance, address, kind: "floating-packets" }] : [];
  });
}

export function useText({ instance, address, kind, ports, remap }: Use): string {
  const part = ports === undefined ? address : `${ports.join(", ")} of ${address}`;
  const texts: Record<Use["kind"], string> = {
    holds: `${part} is mapped to ${instance}`,
    taken: `it has taken ${part} over`,
    relays: `it relays ${part}`,
    arriving: `remap ${remap} moves ${part} to it`,
    leaving: `remap ${remap} still drains its connections of ${part}`,
    floating: `it holds the floating address ${part}`,
    "floating-connections": `it has connections of the floating address ${part}`,
    "floating-packets": `a neighbour still sends it packets for the floating address ${part}`,
  };
  return `${instance} is in use: ${texts[kind]}`;
}

/** Of an instance's first use. Floating uses come last, so an instance whose first use is floating has no other kind. */
export function useCause({ kind }: Use): Cause {
  const isFloating = kind === "floating" || kind === "floating-connections" || kind === "floating-packets";
  return isFloating ? "floating-in-use" : "address-in-use";
}
