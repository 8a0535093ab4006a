/** The options of `baton flows`, and which connections and events they select. Pure. */
import type { ConnectionEnd, ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import {
  familyOf,
  formatPrefix,
  type IpAddress,
  type Prefix,
  parseIpAddress,
  prefixContains,
} from "../../../src/core/flow/address.ts";
import { type Protocol, protocols } from "../../../src/core/flow/flow.ts";
import { type Interval, intervalsOf, type PortRange } from "../../../src/core/flow/port-range.ts";
import type { NatsOptions } from "../event-access.ts";

export const groupings = ["peer", "port", "end"] as const;
export type Grouping = (typeof groupings)[number];

/** A connection must match one value of each list that is present. */
export interface Selection {
  readonly address?: readonly IpAddress[];
  readonly owner?: readonly string[];
  readonly peer?: readonly Prefix[];
  readonly port?: readonly PortRange[];
  readonly end?: readonly ConnectionEnd[];
  readonly since?: Date;
  readonly until?: Date;
}

export interface FlowsOptions extends NatsOptions, Selection {
  readonly limit?: number;
  readonly follow?: true;
  readonly durable?: string;
  readonly by?: Grouping;
}

interface Ends {
  readonly protocol: Protocol;
  readonly peer: string;
  readonly port: number;
}

/** An absent list allows every value, and an absent value is in every list. */
export function allows(list: readonly string[] | undefined, value: string | undefined): boolean {
  return list === undefined || value === undefined || list.includes(value);
}

/** Undefined unless the list has exactly one value. Servers select by one. */
export function only<T>(list: readonly T[] | undefined): T | undefined {
  return list?.length === 1 ? list[0] : undefined;
}

export function isOneAddress({ address, length }: Prefix): boolean {
  return length === (familyOf(address) === 4 ? 32 : 128);
}

/** Selects by the client and the port. */
export function endsSelector({ peer: networks, port: ranges }: Selection): (ends: Ends) => boolean {
  const intervals = ranges && new Map(protocols.map((protocol) => [protocol, intervalsOf(ranges, protocol)]));
  return ({ protocol, peer, port }) => {
    if (intervals?.get(protocol)?.some(({ from, to }) => from <= port && port <= to) === false) return false;
    if (networks === undefined) return true;
    const address = parseIpAddress(peer);
    return address !== undefined && networks.some((network) => prefixContains(network, address));
  };
}

/** A gap may hide connections of any peer, port and end. */
export function eventSelector(selection: Selection): (event: ConnectionEvent) => boolean {
  const { address, owner, end, until } = selection;
  const selectsEnds = endsSelector(selection);
  const isInTime = (time: string): boolean => until === undefined || Date.parse(time) <= until.getTime();
  return (event) => {
    if (!allows(address, event.address) || !allows(owner, event.instance)) return false;
    if (event.event === "gap") return isInTime(event.from);
    if (end !== undefined && (event.event !== "closed" || !end.includes(event.end))) return false;
    return isInTime(event.at) && selectsEnds(event);
  };
}

/** More texts would make the search slower than the decoding that it saves. */
const textsMax = 64;

/** Each selected event has one of these texts in its JSON. Undefined if there are no such texts. */
export function searchTexts({ peer, port, end, owner }: Selection): readonly string[] | undefined {
  const candidates = [
    peer?.map(peerText),
    port && protocols.flatMap((protocol) => intervalsOf(port, protocol)).map(portText),
    end?.map((each) => `"end":"${each}"`),
    owner?.map((each) => `"instance":${JSON.stringify(each)}`),
  ];
  return candidates.find(
    (texts): texts is string[] => texts?.every((text) => text !== undefined) === true && texts.length <= textsMax,
  );
}

/** The part of the text that all addresses of the network share. */
function peerText(network: Prefix): string | undefined {
  const { address, length } = network;
  if (isOneAddress(network)) return `"peer":"${address}"`;
  const [separator, bits] = familyOf(address) === 4 ? [".", 8] : [":", 16];
  const parts = address.split(separator).slice(0, Math.floor(length / bits));
  // Where an IPv6 address abbreviates its zeros depends on the rest of it.
  const zero = separator === ":" ? parts.findIndex((part) => part === "" || part === "0") : -1;
  const shared = zero < 0 ? parts : parts.slice(0, zero);
  return shared.length === 0 ? undefined : `"peer":"${shared.join(separator)}${separator}`;
}

function portText({ from, to }: Interval): string | undefined {
  return from === to ? `"port":${from},` : undefined;
}

/** Why the options can't be used together. */
export function contradiction({ since, until, end, by, follow, durable }: FlowsOptions): string | undefined {
  const ofStored = until ? "--until" : by && "--by";
  if (ofStored && durable) return `${ofStored} does not print every event, so it can't be used with --durable`;
  if (ofStored && follow) return `${ofStored} reads stored events, so it can't be used with --follow`;
  if (ofStored && !since) return `${ofStored} reads stored events, so it needs --since`;
  if (end && !since && !follow && !durable) return "open connections have no end, so --end needs --since or --follow";
  if (since && until && until <= since)
    return `--until (${until.toISOString()}) is not later than --since (${since.toISOString()})`;
  return undefined;
}

/** What exists now. An address or instance that was removed still has its events. */
export interface Known {
  readonly addresses?: readonly string[] | undefined;
  readonly instances?: readonly string[] | undefined;
}

/** A warning for each value that matches no present connection. */
export function unmatchable({ address, owner = [], peer = [] }: Selection, known: Known): readonly string[] {
  const families = address?.map(familyOf);
  const lacking = (noun: string, named: readonly string[], present: readonly string[] | undefined): string[] =>
    named.filter((name) => !allows(present, name)).map((name) => `the cluster has no ${noun} ${name} now`);
  return [
    ...lacking("address", address ?? [], known.addresses),
    ...lacking("instance", owner, known.instances),
    ...peer
      .filter((network) => families?.includes(familyOf(network.address)) === false)
      .map((network) => (isOneAddress(network) ? network.address : formatPrefix(network)))
      .map((text) => `the client ${text} can't match, because ${address?.join(", ")} is of the other IP version`),
  ].map((text) => `warning: ${text}`);
}
