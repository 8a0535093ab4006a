/**
 * What a member remembers of the cluster's servers, and how an answer of a coordinator changes that. Pure.
 *
 * An answer may lack servers that exist, because a coordinator that has just started sees no others. So a server that is
 * missing moves to the end of its list, and is forgotten only when it has been missing for a day.
 */

export const endpointKinds = ["coordinators", "trackers", "nats", "seeds"] as const;
export type EndpointKind = (typeof endpointKinds)[number];

/** Each as host:port. `seeds` are ports of the gossip. */
export type ClusterEndpoints = Readonly<Record<EndpointKind, readonly string[]>>;

export interface EndpointMemory extends ClusterEndpoints {
  /** By kind and endpoint, as in "nats 10.0.0.1:4222": when an answer lacked it first. */
  readonly missingSinceMs: Readonly<Record<string, number>>;
}

export const forgetAfterMs = 86_400_000;
/** Endpoints of one kind. One that answers is enough. */
export const endpointsMax = 16;

export function byKind(list: (kind: EndpointKind) => readonly string[]): Record<EndpointKind, string[]> {
  const entries = endpointKinds.map((kind) => [kind, [...new Set(list(kind))].slice(0, endpointsMax)]);
  return Object.fromEntries(entries) as Record<EndpointKind, string[]>;
}

export const emptyMemory: EndpointMemory = { ...byKind(() => []), missingSinceMs: {} };

export function remember(memory: EndpointMemory, told: ClusterEndpoints, nowMs: number): EndpointMemory {
  const sinceMs = (kind: EndpointKind, endpoint: string): number =>
    memory.missingSinceMs[keyOf(kind, endpoint)] ?? nowMs;
  const lists = byKind((kind) => {
    // An empty list says nothing about this kind.
    const kept = memory[kind].filter((one) => told[kind].length === 0 || nowMs - sinceMs(kind, one) < forgetAfterMs);
    return [...told[kind], ...kept.toSorted((a, b) => sinceMs(kind, b) - sinceMs(kind, a))];
  });
  const missing = endpointKinds.flatMap((kind) =>
    lists[kind].filter((one) => !told[kind].includes(one)).map((one) => [keyOf(kind, one), sinceMs(kind, one)]),
  );
  return { ...lists, missingSinceMs: Object.fromEntries(missing) };
}

/** The endpoints that the last answer has named. */
export function present(memory: EndpointMemory, kind: EndpointKind): readonly string[] {
  return memory[kind].filter((endpoint) => !(keyOf(kind, endpoint) in memory.missingSinceMs));
}

function keyOf(kind: EndpointKind, endpoint: string): string {
  return `${kind} ${endpoint}`;
}
