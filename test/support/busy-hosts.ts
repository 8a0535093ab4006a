/** Generates hosts whose addresses are in varied remaps. At least two addresses are in each, so every group has several members. */
import * as fc from "fast-check";
import type { IpAddress } from "../../src/core/flow/address.ts";
import type { AgentAddress, AgentState, Link } from "../../src/core/node/state.ts";
import type { AgentHost } from "../../src/host/dataplane/agent/agent-host.ts";
import { agentTable } from "../../src/host/dataplane/agent/agent-ruleset.ts";
import { copyTable, copyTableName } from "../../src/host/dataplane/agent/copy-table.ts";
import { fastPathTable } from "../../src/host/dataplane/agent/fast-path.ts";
import type { RuleScope } from "../../src/host/dataplane/agent/rule-scope.ts";
import { tableName } from "../../src/host/dataplane/nft/names.ts";
import type { TableContent } from "../../src/host/dataplane/nft/table-update.ts";
import { host, ip, states } from "../unit/host/dataplane/agent-states.ts";
import { prefix } from "../unit/host/dataplane/gateway-states.ts";
import { optionStates } from "../unit/host/dataplane/option-states.ts";

const fixtures = { ...states, ...optionStates };

const addressOptions = {
  none: {},
  share: { share: { percent: 30, source: "vm-a" }, compared: 7n },
  "share at a relay": { share: { percent: 30, source: "this host" } },
  guarded: { guarded: true, packetSize: 1400 },
  returning: { returning: true },
  cutting: { cuts: [], closeIdleMs: 1_000 },
  silent: { quiet: true, muted: true },
} as const satisfies Record<string, Partial<AgentAddress>>;

const linkOptions = {
  none: {},
  vxlan: { kind: "vxlan" },
  wireguard: { kind: "wireguard" },
  "dead owner": { ownerDead: true },
  "moving UDP": { udp: { flows: "move", exceptPorts: [53], idleMs: 1_000 } },
} as const satisfies Record<string, Partial<Link>>;

const keyOf = <T extends object>(table: T): fc.Arbitrary<keyof T> =>
  fc.constantFrom(...(Object.keys(table) as (keyof T)[]));

interface Remap {
  readonly fixture: keyof typeof fixtures;
  readonly address: keyof typeof addressOptions;
  readonly link: keyof typeof linkOptions;
  readonly family: 4 | 6;
  readonly isOnLan: boolean;
  readonly isProven: boolean;
}

const anyRemap: fc.Arbitrary<Remap> = fc.record({
  fixture: keyOf(fixtures),
  address: keyOf(addressOptions),
  link: keyOf(linkOptions),
  family: fc.constantFrom(4, 6),
  isOnLan: fc.boolean(),
  isProven: fc.boolean(),
});

const hostOptions = ["containers", "IPVS", "bridge", "loosened filter", "reentry"] as const;

/** The address with this number, from 1, in the remap. */
function copyOf(remap: Remap, number: number): Pick<Required<AgentState>, "addresses" | "links" | "proofs"> {
  const { family, isOnLan } = remap;
  const address = ip(family === 4 ? `203.0.113.${number}` : `2001:db8::${number}`);
  const inNetwork = (network: number, of: IpAddress): IpAddress =>
    ip(`${family === 4 ? `10.77.${network}.` : `fd77::${network}:`}${of.split(".").at(-1)}`);
  const end = (of: IpAddress): IpAddress => inNetwork(isOnLan ? 0 : number, of);
  const idOf = (id: number): number => id + 10 * number;
  const fixture = fixtures[remap.fixture];
  const links = fixture.links.map((link) => ({
    ...link,
    ...linkOptions[remap.link],
    id: idOf(link.id),
    peerPrivate: end(link.peerPrivate),
    ...(isOnLan
      ? { localPrivate: address, hostAddress: end(link.localPrivate) }
      : { localPrivate: end(link.localPrivate) }),
  }));
  const addresses = fixture.addresses.map(({ egress, follows, ...one }) => ({
    ...one,
    ...addressOptions[remap.address],
    address,
    ...(isOnLan ? { private: address, onHost: { hostAddress: end(one.private) } } : { private: end(one.private) }),
    egress: egress.kind === "normal" ? egress : { ...egress, link: idOf(egress.link) },
    follows: follows.map((follow) => ({ ...follow, link: idOf(follow.link), ownerPrivate: end(follow.ownerPrivate) })),
  }));
  const proven = links.filter(({ ownerEnd }) => remap.isProven && !ownerEnd);
  const proofs = proven.map(({ id, localPrivate, mtu }) => ({
    id: `${id}`,
    link: id,
    targetPrivate: localPrivate,
    mtu,
  }));
  return { addresses, links, proofs };
}

function hostWith(options: readonly (typeof hostOptions)[number][], { addresses, links }: AgentState): AgentHost {
  const own = [
    ...addresses.flatMap((one) => [one.private, one.onHost?.hostAddress ?? []].flat()),
    ...links.flatMap((link) => [link.localPrivate, link.hostAddress ?? []].flat()),
  ];
  const services = options.includes("IPVS")
    ? addresses.flatMap((one) =>
        (["tcp", "udp"] as const).map((protocol) => ({ protocol, address: one.private, port: 80 })),
      )
    : [];
  const attached = options.includes("containers") ? [prefix("172.17.0.0/16"), prefix("fd17::/64")] : [];
  const bridge = { name: "eth0", linkAddress: "02:00:00:00:00:01", families: [4, 6] } as const;
  return {
    ...host,
    deviceOf: new Map(own.map((address) => [address, "eth0"])),
    passing: { attached, routed: [], virtualServices: services, directServices: services },
    filteringBridges: options.includes("bridge") ? [bridge] : [],
    loosenedDevices:
      options.includes("loosened filter") && links.length > 0 ? [{ name: "eth0", usesMarks: false }] : [],
    reentryDevices: options.includes("reentry") ? ["eth0", "eth1"] : [],
  };
}

export const anyBusyHost: fc.Arbitrary<{ readonly state: AgentState; readonly host: AgentHost }> = fc
  .tuple(fc.array(anyRemap, { minLength: 1, maxLength: 3 }), fc.subarray([...hostOptions]))
  .map(([remaps, options]) => {
    const copies = [...remaps, ...remaps].map((remap, index) => copyOf(remap, index + 1));
    const state = {
      ...states.steady,
      fabric: [prefix("10.77.0.0/16"), prefix("fd77::/64")],
      addresses: copies.flatMap(({ addresses }) => addresses),
      links: copies.flatMap(({ links }) => links),
      proofs: copies.flatMap(({ proofs }) => proofs),
    };
    return { state, host: hostWith(options, state) };
  });

/** All tables that depend on the groups, by their names. */
export function tablesOf(scope: RuleScope): ReadonlyMap<string, TableContent> {
  const routeBy = (gateway: string) => ({ device: "eth0", gateways: [ip(gateway)], exceptions: [] });
  const egressRoutes = new Map([
    [4, routeBy("10.77.0.1")],
    [6, routeBy("fd77::1")],
  ] as const);
  const tables = [
    [tableName, agentTable(scope)],
    ["netdev baton", fastPathTable(scope, { use: "on", egressRoutes })],
    ...([4, 6] as const).map((family) => [copyTableName(family), copyTable(scope, family)] as const),
  ] as const;
  return new Map(tables.flatMap(([name, content]) => (content === undefined ? [] : [[name, content] as const])));
}
