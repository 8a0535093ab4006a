/**
 * Complete rule sets for a trial: a kernel that accepts them can run agents and gateways. They contain every kind of rule
 * that baton writes, with addresses reserved for documentation.
 */
import { addressFamilies, type IpAddress, parseIpAddress, parsePrefix } from "../../../core/flow/address.ts";
import type { AgentAddress, AgentState, Egress, Follow, Link } from "../../../core/node/state.ts";
import { agentTable } from "../agent/agent-ruleset.ts";
import { copyTable, copyTableName } from "../agent/copy-table.ts";
import { groupingOf } from "../agent/groups.ts";
import { RuleScope } from "../agent/rule-scope.ts";
import { fastPathRules, fastTable } from "../floating/fast-path.ts";
import { floatingGuard } from "../floating/guard.ts";
import { type FloatingLayout, floatingTable } from "../floating/layout.ts";
import { floatingRules } from "../floating/ruleset.ts";
import { gatewayTable, renderTable } from "../gateway/gateway-ruleset.ts";
import type { MarkLayout } from "../nft/mark.ts";
import { tableName } from "../nft/names.ts";
import { noObjects, renderUpdate } from "../nft/table-update.ts";

export interface TrialRuleset {
  /** Absent if baton works without these rules. */
  readonly neededBy?: "agent" | "gateway" | "floating";
  /** What happens on a host that refuses them. */
  readonly effect: string;
  /** Commands of one nft transaction. They are for an empty network namespace. */
  readonly text: string;
}

const trialTableName = `${tableName}_trial`;
const device = "lo";

export function trialRulesets(marks: MarkLayout): readonly TrialRuleset[] {
  const deviceOf = new Map(links.map(({ localPrivate }) => [localPrivate, device]));
  const host = { marks, deviceOf, guardedDevices: [device], trackExternalOnly: true, hostedPorts, passing };
  const grouping = groupingOf(agentState, host);
  const devices = { publicDevice: device, fabricDevice: device, guardedDevices: [device] };
  const floating = floatingLayout(marks);
  const floatingTables = addressFamilies.map((family) =>
    renderUpdate(floatingTable(family), floatingRules(floating, family), noObjects),
  );
  return [
    {
      neededBy: "agent",
      effect: "the agent of a cluster can't run",
      text: renderUpdate(trialTableName, agentTable(new RuleScope(agentState, host, grouping)), noObjects),
    },
    {
      effect: "shares, affinity and relays pass no new connections on",
      text: addressFamilies
        .flatMap((family) => {
          const content = copyTable(new RuleScope(agentState, { ...host, reentryDevices: [device] }, grouping), family);
          return content === undefined ? [] : renderUpdate(copyTableName(family), content, noObjects);
        })
        .join(""),
    },
    {
      neededBy: "gateway",
      effect: "a gateway can't run",
      text: inTrialTable(renderTable(gatewayTable(devices, gatewayState, new Set()))),
    },
    { neededBy: "floating", effect: "floating addresses don't work", text: floatingTables.join("") },
    {
      effect: "floating addresses have no fast path",
      text: renderUpdate(fastTable, fastPathRules(floating, floating.peers), noObjects),
    },
    { effect: "a flush of the firewall can reset old connections", text: floatingGuard(floating) },
  ];
}

function inTrialTable(text: string): string {
  return text.replaceAll(`${tableName} `, `${trialTableName} `).replace(`${tableName}\n`, `${trialTableName}\n`);
}

const prefixes = {
  fabric: ["198.51.100.0/24", "2001:db8:1::/64"].map((text) => known(parsePrefix(text))),
  public: ["203.0.113.0/24", "2001:db8:2::/64"].map((text) => known(parsePrefix(text))),
};
/** Links and hosts with numbers from here on have IPv6 addresses. */
const ipv6Base = 500;
const bases = [0, ipv6Base];
const probeSource = known(parseIpAddress("192.0.2.1"));

const ports = ["tcp/443", "udp/443"] as const;
const hostedPorts = [{ protocol: "tcp", address: undefined, port: 7400 } as const];

const passing = {
  attached: ["192.0.2.64/26", "2001:db8:3::/64"].map((text) => known(parsePrefix(text))),
  routed: ["192.0.2.0/24", "2001:db8:4::/64"].map((text) => known(parsePrefix(text))),
  virtualServices: [{ mark: 1 }, { protocol: "udp", address: privateAddress(1), port: 443 } as const],
};

/** Links 1 to 4 and 9 lead to owners, the others to holders. */
const links: readonly Link[] = bases.flatMap((base) => [
  link(base + 1, { kind: "direct" }),
  link(base + 2, { kind: "vxlan" }),
  link(base + 3, { kind: "direct", localPrivate: privateAddress(base + 2) }),
  link(base + 4, { kind: "direct" }),
  link(base + 5, { kind: "direct", ownerEnd: true }),
  link(base + 6, { kind: "vxlan", ownerEnd: true }),
  link(base + 7, { kind: "direct", ownerEnd: true, returnPath: "direct" }),
  link(base + 8, { kind: "direct", ownerEnd: true, returnPath: "direct" }),
  link(base + 9, { kind: "direct" }),
]);

const agentState: AgentState = {
  fabric: prefixes.fabric,
  probeSource,
  addresses: bases.flatMap((base) => [
    holder(base + 1, [follow(base + 1, { unknown: "follow" })]),
    holder(base + 2, [follow(base + 2, { unknown: "drop" }), follow(base + 3, { unknown: "reset" })]),
    holder(base + 4, [follow(base + 4, { unknown: "reset" })]),
    owner(base + 5, { kind: "channel", link: base + 5 }),
    owner(base + 6, { kind: "armed", link: base + 6 }),
    owner(base + 7, { kind: "direct", link: base + 7 }),
    owner(base + 8, { kind: "armed", link: base + 8 }),
    {
      ...owner(base + 9, { kind: "relay", link: base + 9 }),
      follows: [{ ...follow(base + 9, { unknown: "follow" }), settled: false, clientAffinityMs: 1 }],
      watchDrain: true,
      moving: { kind: "only", ports },
    },
  ]),
  links,
  barriers: [],
  discards: [privateAddress(10)],
};

const gatewayState = {
  fabric: prefixes.fabric,
  publicPrefixes: prefixes.public,
  probeSource,
  mappings: bases.map((base) => ({
    address: publicAddress(base + 1),
    private: privateAddress(base + 1),
    generation: 1n,
  })),
  accepts: bases.map((base) => ({
    address: publicAddress(base + 1),
    private: privateAddress(base + 2),
    retiring: true,
    ports,
  })),
  proofs: [],
};

function floatingLayout(marks: MarkLayout): FloatingLayout {
  const path = { device, deviceIndex: 1, linkAddress: "02:00:00:00:00:01", mtu: 1500, returnPath: "direct" } as const;
  return {
    addresses: bases.map((base) => ({ address: publicAddress(base + 1), peers: [privateAddress(base + 2)] })),
    peers: bases.map((base, index) => ({
      ...path,
      index,
      address: privateAddress(base + 2),
      local: privateAddress(base + 1),
    })),
    served: bases.map((base) => publicAddress(base + 1)),
    ...{ marks, udpIdleMs: 120_000, peerTimeoutMs: 15_000, sharedDevices: [device] },
    relaxed: { acceptLocal: [device], looseFilter: [device] },
    ...{ isTracking: true, isFollowing: true, isTransparent: true, hasOwnerSets: true },
  };
}

function link(id: number, options: Partial<Link>): Link {
  return {
    id,
    kind: "direct",
    peer: "peer",
    localPrivate: privateAddress(id),
    peerPrivate: privateAddress(100 + id),
    peerLinkAddress: "02:00:00:00:00:01",
    mtu: 1500,
    ownerEnd: false,
    returnPath: "channel",
    ...options,
  };
}

function follow(id: number, options: Pick<Follow, "unknown">): Follow {
  return {
    owner: "peer",
    ownerPrivate: privateAddress(100 + id),
    link: id,
    settled: true,
    loadId: "",
    loadAtLeast: [],
    ...options,
  };
}

function holder(host: number, follows: readonly Follow[]): AgentAddress {
  return { ...owner(host, { kind: "normal" }), holdOpens: true, follows };
}

function owner(host: number, egress: Egress): AgentAddress {
  return {
    address: publicAddress(host),
    private: privateAddress(host),
    generation: 1n,
    egress,
    holdOpens: false,
    follows: [],
    watchDrain: false,
    cut: false,
  };
}

function privateAddress(host: number): IpAddress {
  return known(parseIpAddress(host < ipv6Base ? `198.51.100.${host}` : `2001:db8:1::${host}`));
}

function publicAddress(host: number): IpAddress {
  return known(parseIpAddress(host < ipv6Base ? `203.0.113.${host}` : `2001:db8:2::${host}`));
}

function known<T>(value: T | undefined): T {
  if (value === undefined) throw new RangeError("a constant of the trial is not valid");
  return value;
}
