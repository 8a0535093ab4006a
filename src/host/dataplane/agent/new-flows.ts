/**
 * Decides which instance gets a new connection, a new UDP flow, or a packet of another protocol: one ordered list for each
 * address, in which the first entry that matches applies. A flow that matches none stays at this host. An entry for clients
 * does not match a flow that its instance refuses. new-flow-rules.ts renders the list.
 */
import type { Protocol } from "../../../core/flow/flow.ts";
import type { AgentAddress, Follow } from "../../../core/node/state.ts";

export type NewFlowEntry =
  /** Ports with a mapping of their own, or the rest of the address if only ports move. They stay here. */
  | { readonly kind: "staying-ports" }
  /** Affinity: clients that have flows at this relay stay here. */
  | { readonly kind: "own-clients" }
  /** Affinity: clients that have flows at an owner go there. */
  | { readonly kind: "clients"; readonly to: Follow }
  /**
   * The part of the flows that the newest holder does not get goes to the source. With `graceMs` it is a part of the clients,
   * and a client stays with the holder until this long after its last flow there.
   */
  | { readonly kind: "share"; readonly to: Candidate; readonly percent: number; readonly graceMs: number | undefined }
  /** Ports at which this relay listens, and at which its holder has refused a flow, stay here. */
  | { readonly kind: "refused-ports"; readonly to: Follow }
  /** Ports at which nothing listens here go to an owner. */
  | { readonly kind: "unserved-ports"; readonly to: Follow }
  /** Everything goes to the holder behind this relay. */
  | { readonly kind: "all"; readonly to: Follow };

/** An instance that may refuse a new flow, which then goes elsewhere: an owner, or this relay itself. */
export type Candidate = Follow | "relay";

export function newFlowList(address: AgentAddress, protocol: Protocol | "other"): NewFlowEntry[] {
  if (address.follows.length === 0) return [];
  const clients: NewFlowEntry[] = [
    ...(ownAffinityMs(address) === undefined ? [] : [{ kind: "own-clients" } as const]),
    ...ownersWithAffinity(address).map((to) => ({ kind: "clients", to }) as const),
  ];
  const share = shareOf(address);
  // Other protocols have no ports, and belong to the rest of the address.
  if (protocol === "other")
    return address.moving?.kind === "only" ? [] : [...clients, ...(share?.graceMs === undefined ? [] : [share])];
  const holder = holderBehind(address);
  const listener = holder === undefined ? otherListener(address, protocol) : undefined;
  const entries: (NewFlowEntry | false | undefined)[] = [
    address.moving !== undefined && { kind: "staying-ports" },
    ...clients,
    share,
    holder && isDrainingRelay(address) && { kind: "refused-ports", to: holder },
    listener && { kind: "unserved-ports", to: listener },
    holder && { kind: "all", to: holder },
  ];
  return entries.filter((entry) => entry !== false && entry !== undefined);
}

/** The relay comes last, because no mark distinguishes its refusals from those of the others. */
export function candidatesOf(address: AgentAddress): Candidate[] {
  const holder = isDrainingRelay(address) ? holderBehind(address) : undefined;
  const relay = ownAffinityMs(address) === undefined ? [] : (["relay"] as const);
  const all = new Set(
    [...ownersWithAffinity(address), ...(holder ? [holder] : []), ...relay, shareOf(address)?.to ?? []].flat(),
  );
  return [...all].sort((a, b) => Number(a === "relay") - Number(b === "relay"));
}

export type ShareEntry = Extract<NewFlowEntry, { kind: "share" }>;

/** A source that this host does not follow is this host itself, as a relay. */
export function shareOf(address: AgentAddress): ShareEntry | undefined {
  const { share, follows } = address;
  if (share === undefined) return undefined;
  const source = follows.find(({ owner }) => owner === share.source);
  const to = source ?? (isDrainingRelay(address) ? "relay" : undefined);
  return (
    to && { kind: "share", to, percent: share.percent, graceMs: (source ?? holderBehind(address))?.clientAffinityMs }
  );
}

/** How long a client stays at this host after its last flow here; undefined if nothing keeps clients here. */
export function ownClientsMs(address: AgentAddress): number | undefined {
  return holderBehind(address) === undefined ? shareOf(address)?.graceMs : ownAffinityMs(address);
}

/** The earlier holders whose clients stay with them. */
export function ownersWithAffinity(address: AgentAddress): Follow[] {
  const holder = holderBehind(address);
  return address.follows.filter((follow) => follow !== holder && follow.clientAffinityMs !== undefined);
}

/** The owner that gets new connections; undefined if this host is no relay of the address. */
export function holderBehind({ egress, follows }: AgentAddress): Follow | undefined {
  return egress.kind === "relay" ? follows.find(({ link }) => link === egress.link) : undefined;
}

/** This host is a relay, and still serves connections of its own. */
export function isDrainingRelay({ egress, watchDrain, cut }: AgentAddress): boolean {
  return egress.kind === "relay" && watchDrain && !cut;
}

/** How long a client stays at this relay after its last flow here; undefined if clients don't stay. */
export function ownAffinityMs(address: AgentAddress): number | undefined {
  return isDrainingRelay(address) ? holderBehind(address)?.clientAffinityMs : undefined;
}

/** The owner that held the address directly before. */
export function previousHolder({ follows }: AgentAddress): Follow | undefined {
  return follows.find(({ heldBefore }) => heldBefore) ?? (follows.length === 1 ? follows[0] : undefined);
}

/** The owner that may listen where this host does not. With several owners, nobody knows which one listens for TCP. */
function otherListener(address: AgentAddress, protocol: Protocol): Follow | undefined {
  if (protocol === "udp") return previousHolder(address);
  const [only, ...others] = address.follows;
  return only === undefined || others.length > 0 || (address.holdOpens && !only.settled) ? undefined : only;
}
