/**
 * Converts the states of nodes to and from the messages of NodeService. Received values are validated and limited here,
 * so the rest of the program handles only valid ones.
 */

import { isAgentEdge } from "../../../core/api/edge.ts";
import type { Result } from "../../../core/api/result.ts";
import { formatPrefix } from "../../../core/flow/address.ts";
import type { PortSelection } from "../../../core/flow/port.ts";
import type { Fence } from "../../../core/node/fence.ts";
import {
  type AgentAddress,
  type AgentState,
  type CutOrder,
  cutOrdersMax,
  type Egress,
  type Follow,
  followsPerAddressMax,
  type GatewayState,
  type Link,
  linkIdMax,
  type OnHost,
  type OrphanRequest,
  type ProofRequest,
  type ShardPosition,
} from "../../../core/node/state.ts";
import type {
  AgentAddress as AgentAddressMessage,
  AgentState as AgentStateMessage,
  DesiredState as DesiredStateMessage,
  Fence as FenceMessage,
  Follow as FollowMessage,
  GatewayState as GatewayStateMessage,
  Link as LinkMessage,
  ProofRequest as ProofRequestMessage,
} from "../../gen/baton/v1/node.ts";
import type { ShardPosition as ShardPositionMessage } from "../../gen/baton/v1/tracker.ts";
import * as limits from "../limits.ts";
import {
  clientWatchesToProto,
  readBaselineWatches,
  readClientWatches,
  readSegmentRequests,
  segmentRequestsToProto,
} from "./client-codec.ts";
import { readFlowSelection, readPercent } from "./drain-codec.ts";
import { channelKinds, readEnum, readOptionalEnum, returnPaths, unknownPolicies } from "./enums.ts";
import {
  decode,
  FieldFault,
  linkAddressToBytes,
  readAddress,
  readDuration,
  readHex,
  readId,
  readInteger,
  readKey,
  readLinkAddress,
  readList,
  readMtu,
  readName,
  readPrefix,
  readPresent,
} from "./fields.ts";
import { layoutToProto, readLayout } from "./layout-codec.ts";
import { egressKinds } from "./node-enums.ts";
import { readPorts } from "./port-codec.ts";
import { readUdpPolicy, udpPolicyToProto } from "./udp-policy.ts";
import { checkRequestToProto, readBarrierRequests, readCheckRequests } from "./watch-order-codec.ts";

const digestBytes = 32;
const leaseBytes = 12;
export const shardMax = 65_535;

/** A node's desired state and the fence that it is sent with. */
export type DesiredState =
  | { readonly kind: "agent"; readonly fence: Fence; readonly state: AgentState }
  | { readonly kind: "gateway"; readonly fence: Fence; readonly state: GatewayState };

export function desiredStateToProto(desired: DesiredState): DesiredStateMessage {
  const fence = fenceToProto(desired.fence);
  switch (desired.kind) {
    case "agent":
      return { fence, state: { $case: "agent", value: agentStateToProto(desired.state) } };
    case "gateway":
      return { fence, state: { $case: "gateway", value: gatewayStateToProto(desired.state) } };
  }
}

export function desiredStateFromProto(message: DesiredStateMessage): Result<DesiredState, string> {
  return decode(() => {
    const fence = readFence("fence", readPresent("fence", message.fence));
    const state = readPresent("state", message.state);
    return state.$case === "agent"
      ? { kind: "agent", fence, state: readAgentState(state.value) }
      : { kind: "gateway", fence, state: readGatewayState(state.value) };
  });
}

export function fenceToProto(fence: Fence): FenceMessage {
  const { term, leader, generation, digest, lease } = fence;
  const bytesOf = (hex: string) => Buffer.from(hex, "hex");
  return { term, leader, generation, digest: bytesOf(digest), lease: bytesOf(lease ?? "") };
}

export function fenceFromProto(message: FenceMessage): Result<Fence, string> {
  return decode(() => readFence("fence", message));
}

export function readFence(field: string, message: FenceMessage): Fence {
  return {
    term: message.term,
    leader: readName(`${field}.leader`, message.leader),
    generation: message.generation,
    digest: readHex(`${field}.digest`, message.digest, digestBytes),
    ...(message.lease.length > 0 && { lease: readHex(`${field}.lease`, message.lease, leaseBytes) }),
  };
}

export function agentStateToProto(state: AgentState): AgentStateMessage {
  return {
    fabric: state.fabric.map(formatPrefix),
    probeSource: state.probeSource,
    addresses: state.addresses.map(agentAddressToProto),
    links: state.links.map(linkToProto),
    marks: state.barriers.map((barrier) => ({ ...barrier })),
    offline: state.offline ?? "",
    vacate: state.vacate ?? false,
    hostDrain: state.hostDrain,
    discards: [...(state.discards ?? [])],
    proofs: (state.proofs ?? []).map(proofToProto),
    spares: [...(state.spares ?? [])],
    checks: (state.checks ?? []).map(checkRequestToProto),
    orphans: [...(state.orphans ?? [])],
    baselineWatches: clientWatchesToProto(state.baselineWatches),
    visitWatches: [],
    clientWatches: clientWatchesToProto(state.clientWatches),
    segments: segmentRequestsToProto(state.segments),
  };
}

export function gatewayStateToProto(state: GatewayState): GatewayStateMessage {
  return {
    fabric: state.fabric.map(formatPrefix),
    publicPrefixes: state.publicPrefixes.map(formatPrefix),
    probeSource: state.probeSource,
    mappings: state.mappings.map(({ address, private: own, generation }) => ({
      address,
      privateAddress: own,
      generation,
    })),
    accepts: state.accepts.map(({ address, private: own, retiring, ports = [] }) => ({
      address,
      privateAddress: own,
      retiring,
      ports: [...ports],
    })),
    proofs: state.proofs.map(proofToProto),
  };
}

function proofToProto(proof: ProofRequest): ProofRequestMessage {
  return { ...proof, answerPrivate: proof.answerPrivate ?? "", repeat: proof.repeat === true };
}

export function positionToProto(position: ShardPosition): ShardPositionMessage {
  return { ...position };
}

export function readPosition(message: ShardPositionMessage, field: string): ShardPosition {
  return { shard: readInteger(`${field}.shard`, message.shard, 0, shardMax), sequence: message.sequence };
}

export function readLinkId(field: string, id: number): number {
  return readInteger(field, id, 1, linkIdMax);
}

export function agentAddressToProto(address: AgentAddress): AgentAddressMessage {
  return {
    address: address.address,
    privateAddress: address.private,
    generation: address.generation,
    egress: egressKinds[address.egress.kind],
    egressLink: address.egress.kind === "normal" ? 0 : address.egress.link,
    holdOpens: address.holdOpens,
    follows: address.follows.map(followToProto),
    watchDrain: address.watchDrain,
    cut: address.cut,
    moving: address.moving && { ports: [...address.moving.ports], except: address.moving.kind === "except" },
    layout: address.layout && layoutToProto(address.layout),
    hostAddress: address.onHost?.hostAddress ?? "",
    announce: address.onHost?.announce ?? "",
    packetSize: address.packetSize ?? 0,
    guarded: address.guarded ?? false,
    returning: address.returning ?? false,
    share: address.share,
    compared: address.compared ?? 0n,
    cuts: (address.cuts ?? []).map(({ id, client = "", ports = [], overMs, done = false }) => ({
      ...{ id, client, done },
      ports: [...ports],
      overMs: BigInt(overMs),
    })),
    keptBy: address.keptBy,
    closeIdleMs: address.closeIdleMs === undefined ? undefined : BigInt(address.closeIdleMs),
  };
}

function followToProto(follow: Follow): FollowMessage {
  const { unknown, loadAtLeast, clientAffinityMs, heldBefore = false, ...same } = follow;
  return {
    ...same,
    heldBefore,
    unknown: unknownPolicies[unknown],
    loadAtLeast: loadAtLeast.map(positionToProto),
    clientAffinityMs: clientAffinityMs === undefined ? undefined : BigInt(clientAffinityMs),
  };
}

function linkToProto(link: Link): LinkMessage {
  const { kind, peerLinkAddress, returnPath, udp, ...same } = link;
  return {
    ...same,
    kind: channelKinds[kind],
    peerLinkAddress: Buffer.from(linkAddressToBytes(peerLinkAddress)),
    returnPath: returnPaths[returnPath],
    udp: udp && udpPolicyToProto(udp),
    peerKey: Buffer.from(link.peerKey ?? "", "base64"),
    peerEndpoint: link.peerEndpoint ?? "",
    pathMtu: link.pathMtu ?? 0,
    hostAddress: link.hostAddress ?? "",
  };
}

function readAgentState(message: AgentStateMessage): AgentState {
  const state: AgentState = {
    fabric: readList("fabric", message.fabric, limits.prefixesMax, (text, field) => readPrefix(field, text)),
    probeSource: readAddress("probe_source", message.probeSource),
    addresses: readList("addresses", message.addresses, limits.addressesMax, readAgentAddress),
    links: readList("links", message.links, limits.linksMax, readLink),
    barriers: readBarrierRequests("marks", message.marks),
    ...(message.offline !== "" && { offline: readId("offline", message.offline) }),
    ...(message.vacate && { vacate: true }),
    ...(message.hostDrain && {
      hostDrain: { id: readId("host_drain.id", message.hostDrain.id), isHookDue: message.hostDrain.isHookDue },
    }),
    ...(message.discards.length > 0 && {
      discards: readList("discards", message.discards, limits.addressesMax, (text, field) => readAddress(field, text)),
    }),
    ...(message.proofs.length > 0 && { proofs: readList("proofs", message.proofs, limits.requestsMax, readProof) }),
    ...(message.spares.length > 0 && {
      spares: readList("spares", message.spares, limits.addressesMax, (text, field) => readAddress(field, text)),
    }),
    ...(message.checks.length > 0 && { checks: readCheckRequests(message.checks) }),
    ...(message.orphans.length > 0 && {
      orphans: readList("orphans", message.orphans, limits.requestsMax, readOrphan),
    }),
    ...readClientWatches(message.clientWatches),
    ...readBaselineWatches(message.baselineWatches),
    ...readSegmentRequests(message.segments),
  };
  checkLinksExist(state);
  return state;
}

/** Rules are rendered from link ids, so an id without a link in this state is an error. */
function checkLinksExist(state: AgentState): void {
  const ids = new Set(state.links.map((link) => link.id));
  if (ids.size !== state.links.length) throw new FieldFault("links", "distinct ids", "two links with one id");
  for (const { address, egress, follows } of state.addresses) {
    const used = [...follows.map((follow) => follow.link), ...(egress.kind === "normal" ? [] : [egress.link])];
    for (const id of used)
      if (!ids.has(id)) throw new FieldFault(`addresses of ${address}`, "a link of this state", id);
  }
}

function readAgentAddress(message: AgentAddressMessage, field: string): AgentAddress {
  return {
    address: readAddress(`${field}.address`, message.address),
    private: readAddress(`${field}.private_address`, message.privateAddress),
    generation: message.generation,
    egress: readEgress(message, field),
    holdOpens: message.holdOpens,
    follows: readList(`${field}.follows`, message.follows, followsPerAddressMax, readFollow),
    watchDrain: message.watchDrain,
    cut: message.cut,
    ...(message.moving && { moving: readSelection(`${field}.moving.ports`, message.moving) }),
    ...(message.layout !== undefined && { layout: readLayout(`${field}.layout`, message.layout) }),
    ...(message.hostAddress !== "" && { onHost: readOnHost(message, field) }),
    ...(message.packetSize > 0 && { packetSize: readMtu(`${field}.packet_size`, message.packetSize) }),
    ...(message.guarded && { guarded: true }),
    ...(message.returning && { returning: true }),
    ...(message.share && {
      share: {
        percent: readPercent(`${field}.share.percent`, message.share.percent),
        source: readName(`${field}.share.source`, message.share.source),
      },
    }),
    ...(message.compared > 0n && { compared: message.compared }),
    ...(message.cuts.length > 0 && { cuts: readList(`${field}.cuts`, message.cuts, cutOrdersMax, readCutOrder) }),
    ...(message.keptBy !== undefined && { keptBy: readName(`${field}.kept_by`, message.keptBy) }),
    ...(message.closeIdleMs !== undefined && {
      closeIdleMs: readDuration(`${field}.close_idle_ms`, message.closeIdleMs),
    }),
  };
}

function readCutOrder(message: AgentAddressMessage["cuts"][number], field: string): CutOrder {
  const overMs = readDuration(`${field}.over_ms`, message.overMs);
  return { id: message.id, ...readFlowSelection(message), overMs, ...(message.done && { done: true }) };
}

function readOrphan({ id, address, owner }: AgentStateMessage["orphans"][number], field: string): OrphanRequest {
  return {
    id: readId(`${field}.id`, id),
    address: readAddress(`${field}.address`, address),
    owner: readName(`${field}.owner`, owner),
  };
}

function readOnHost({ hostAddress, announce }: AgentAddressMessage, field: string): OnHost {
  if (announce !== "" && !isAgentEdge(announce)) throw new FieldFault(`${field}.announce`, "lan or routed", announce);
  return { hostAddress: readAddress(`${field}.host_address`, hostAddress), ...(announce !== "" && { announce }) };
}

function readSelection(field: string, { ports, except }: NonNullable<AgentAddressMessage["moving"]>): PortSelection {
  if (ports.length === 0) throw new FieldFault(field, "at least one port", "none");
  return { kind: except ? "except" : "only", ports: readPorts(field, ports) };
}

function readEgress(message: AgentAddressMessage, field: string): Egress {
  const kind = readEnum(`${field}.egress`, egressKinds, message.egress);
  return kind === "normal" ? { kind } : { kind, link: readLinkId(`${field}.egress_link`, message.egressLink) };
}

function readFollow(message: FollowMessage, field: string): Follow {
  return {
    owner: readName(`${field}.owner`, message.owner),
    ownerPrivate: readAddress(`${field}.owner_private`, message.ownerPrivate),
    link: readLinkId(`${field}.link`, message.link),
    unknown: readEnum(`${field}.unknown`, unknownPolicies, message.unknown),
    settled: message.settled,
    loadId: message.loadId === "" ? "" : readId(`${field}.load_id`, message.loadId),
    loadAtLeast: readList(`${field}.load_at_least`, message.loadAtLeast, limits.positionsMax, readPosition),
    ...(message.heldBefore && { heldBefore: true }),
    ...(message.clientAffinityMs !== undefined && {
      clientAffinityMs: readDuration(`${field}.client_affinity_ms`, message.clientAffinityMs),
    }),
  };
}

function readLink(message: LinkMessage, field: string): Link {
  return {
    id: readLinkId(`${field}.id`, message.id),
    kind: readEnum(`${field}.kind`, channelKinds, message.kind),
    peer: readName(`${field}.peer`, message.peer),
    localPrivate: readAddress(`${field}.local_private`, message.localPrivate),
    peerPrivate: readAddress(`${field}.peer_private`, message.peerPrivate),
    ...(message.hostAddress !== "" && { hostAddress: readAddress(`${field}.host_address`, message.hostAddress) }),
    peerLinkAddress: readLinkAddress(`${field}.peer_link_address`, message.peerLinkAddress),
    mtu: readMtu(`${field}.mtu`, message.mtu),
    ...(message.pathMtu > 0 && { pathMtu: readMtu(`${field}.path_mtu`, message.pathMtu) }),
    ownerEnd: message.ownerEnd,
    returnPath: readOptionalEnum(`${field}.return_path`, returnPaths, message.returnPath) ?? "channel",
    ...(message.udp !== undefined && { udp: readUdpPolicy(`${field}.udp`, message.udp) }),
    ...(message.peerKey.length > 0 && { peerKey: readKey(`${field}.peer_key`, message.peerKey) }),
    ...(message.peerEndpoint !== "" && { peerEndpoint: readAddress(`${field}.peer_endpoint`, message.peerEndpoint) }),
  };
}

export function readGatewayState(message: GatewayStateMessage): GatewayState {
  const prefixes = limits.prefixesMax;
  return {
    fabric: readList("fabric", message.fabric, prefixes, (text, field) => readPrefix(field, text)),
    publicPrefixes: readList("public_prefixes", message.publicPrefixes, prefixes, (text, field) =>
      readPrefix(field, text),
    ),
    probeSource: readAddress("probe_source", message.probeSource),
    mappings: readList("mappings", message.mappings, limits.addressesMax, (mapping, field) => ({
      address: readAddress(`${field}.address`, mapping.address),
      private: readAddress(`${field}.private_address`, mapping.privateAddress),
      generation: mapping.generation,
    })),
    accepts: readList("accepts", message.accepts, limits.addressesMax, (accept, field) => ({
      address: readAddress(`${field}.address`, accept.address),
      private: readAddress(`${field}.private_address`, accept.privateAddress),
      retiring: accept.retiring,
      ...(accept.ports.length > 0 && { ports: readPorts(`${field}.ports`, accept.ports) }),
    })),
    proofs: readList("proofs", message.proofs, limits.requestsMax, readProof),
  };
}

function readProof(proof: ProofRequestMessage, field: string): ProofRequest {
  return {
    id: readId(`${field}.id`, proof.id),
    link: readLinkId(`${field}.link`, proof.link),
    targetPrivate: readAddress(`${field}.target_private`, proof.targetPrivate),
    mtu: readMtu(`${field}.mtu`, proof.mtu),
    ...(proof.answerPrivate !== "" && { answerPrivate: readAddress(`${field}.answer_private`, proof.answerPrivate) }),
    ...(proof.repeat && { repeat: true }),
  };
}
