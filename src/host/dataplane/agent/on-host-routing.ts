/**
 * Routing for public addresses that no edge translates. Only the host that announces an address has it on a device. The others
 * don't answer ARP for it, and take its packets by a route that only marked packets find.
 */
import { type AddressFamily, addressFamilies, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type AgentState, linkIdMax, localEndOf } from "../../../core/node/state.ts";
import { arrivedMark, keptMark, packetMark, roleMaskOf } from "../nft/mark.ts";
import { probeSourceOf } from "../packets/probe-source.ts";
import type { AgentHost } from "./agent-host.ts";
import { type AddressedDevice, segmentDevice } from "./client-devices.ts";
import type { Preferences, Route, Rule } from "./routes.ts";

/** A routing daemon announces the addresses of this device. */
export const routedDevice = "baton-routed";
/** Has the source routes that let the host send from IPv4 addresses that it does not announce. */
export const copiesDevice = "baton-copies";
/** Packets that are sent on it arrive at the clients' device. */
export const proofDevice = "baton-proof";

/** Directly after the tables of the links. It also lists the addresses that baton must take from their devices. */
export const localTable = 7_000 + linkIdMax + 1;
export const lastResortTable = localTable + 1;
/** For addresses that only checks reach here. No desired state describes them. */
export const checkTable = lastResortTable + 1;
export const checksDevice = "baton-checks";
/** After the host's main and default tables. */
const lastPreference = 40_000;

export interface HostedAddress {
  readonly address: IpAddress;
  /** Absent: no device has it. */
  readonly device?: string;
}

interface Part {
  readonly hosted: readonly HostedAddress[];
  readonly routes: readonly Route[];
  readonly rules: readonly Rule[];
}

type Host = Pick<AgentHost, "marks" | "deviceOf"> & { readonly devices?: readonly AddressedDevice[] };

export function onHostRouting(state: AgentState, host: Host, preferences: Preferences): Part {
  const hosted = state.addresses.flatMap(({ address, onHost }): HostedAddress[] => {
    if (onHost === undefined) return [];
    const segment = segmentDevice(host.devices ?? [], address, onHost.hostAddress)?.name;
    const devices = { lan: segment ?? host.deviceOf.get(onHost.hostAddress), routed: routedDevice };
    const device = onHost.announce && devices[onHost.announce];
    return [{ address, ...(device !== undefined && { device }) }];
  });
  const local = hosted.map(({ address }): Route => ({ ...towards(address, localTable), kind: "local", device: "lo" }));
  const marks = localMarks(state, host, preferences);
  const marked = addressFamilies
    .filter((family) => local.some((route) => route.family === family))
    .flatMap((family) => marks.map((mark): Rule => ({ family, ...mark, table: localTable })));
  const lastResorts = addressFamilies.flatMap((family) => lastResort(state, host, family));
  return {
    hosted,
    routes: [...local, ...lastResorts],
    rules: [
      ...marked,
      ...lastResorts.map(({ family, table }): Rule => ({ family, preference: lastPreference, table })),
    ],
  };
}

/**
 * The marks of the packets that this host takes. The role `opening` is also that of an owner's replies. Their rules come first, and
 * lead to a default route.
 */
function localMarks(
  { links }: AgentState,
  { marks }: Host,
  { ofLinks, ofRoles }: Preferences,
): Pick<Rule, "preference" | "mark" | "mask">[] {
  const held = links.filter(({ hostAddress, ownerEnd }) => hostAddress !== undefined && !ownerEnd);
  const whole = (mark: number) => ({ preference: ofLinks, mark, mask: marks.mask });
  const opening =
    ofRoles === undefined || held.length === 0
      ? held.map(({ id }) => whole(packetMark(marks, "opening", id)))
      : [{ preference: ofRoles, mark: packetMark(marks, "opening", 0), mask: roleMaskOf(marks) }];
  return [whole(arrivedMark(marks)), whole(keptMark(marks)), ...opening];
}

/** A host on a LAN may have no default route. It would then neither accept nor answer test packets. */
function lastResort({ links, probeSource }: AgentState, host: Host, family: AddressFamily): Route[] {
  const link = links.find(({ hostAddress }) => hostAddress !== undefined && familyOf(hostAddress) === family);
  const source = probeSourceOf(family, probeSource);
  const device = link && host.deviceOf.get(localEndOf(link));
  return device === undefined || source === undefined
    ? []
    : [{ ...towards(source, lastResortTable), kind: "unicast", device }];
}

function towards(address: IpAddress, table: number): Pick<Route, "family" | "table" | "destination"> {
  const family = familyOf(address);
  return { family, table, destination: `${address}/${family === 4 ? 32 : 128}` };
}
