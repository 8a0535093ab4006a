/**
 * Converts NodeHello and NodeStatus, the reports of nodes, to and from protobuf messages. Received values are validated
 * and limited.
 */

import type { Result } from "../../../core/api/result.ts";
import { parseIpAddress, parsePrefix } from "../../../core/flow/address.ts";
import { cutOrdersMax } from "../../../core/node/state.ts";
import type {
  Device,
  DrainReport,
  FloatingReport,
  HookReport,
  HostingReport,
  LinkReport,
  NodeFault,
  NodeHello,
  NodeStatus,
} from "../../../core/node/status.ts";
import { nodeFeatures } from "../../../core/node/status.ts";
import { readinessOf } from "../../../core/placement/candidate.ts";
import type {
  Device as DeviceMessage,
  DrainReport as DrainReportMessage,
  FloatingReport as FloatingReportMessage,
  HostingReport as HostingReportMessage,
  LinkReport as LinkReportMessage,
  NodeFault as NodeFaultMessage,
  NodeHello as NodeHelloMessage,
  NodeStatus as NodeStatusMessage,
} from "../../gen/baton/v1/node.ts";
import * as limits from "../limits.ts";
import { readTroubles, troublesToProto } from "./cause-codec.ts";
import { peersToProto, readPeers } from "./claim-codec.ts";
import { clientReportsToProto, readClientReports } from "./client-codec.ts";
import { channelKinds, errorCodeNumbers, hookOutcomeNumbers, readEnum } from "./enums.ts";
import {
  decode,
  FieldFault,
  hexToBytes,
  linkAddressToBytes,
  readAddress,
  readCount,
  readDecimal,
  readHex,
  readId,
  readInteger,
  readKey,
  readLinkAddress,
  readList,
  readMtu,
  readName,
  readText,
} from "./fields.ts";
import { fenceToProto, positionToProto, readFence, readLinkId, readPosition, shardMax } from "./node-codec.ts";
import { nodeKinds } from "./node-enums.ts";
import { readPorts } from "./port-codec.ts";
import { endCountsToProto, readEndCounts } from "./remap-codec.ts";
import { readServiceReports, serviceReportsToProto } from "./service-report-codec.ts";

const bootBytes = 16;
const kernelBytes = 24;
/** The loopback device has an MTU of 65536, which is more than a link may have. */
const deviceMtuMax = 1_048_576;
const channelKindsMax = 16;

export function helloToProto(hello: NodeHello): NodeHelloMessage {
  return {
    name: hello.name,
    kind: nodeKinds[hello.kind],
    boot: Buffer.from(hexToBytes(hello.boot)),
    version: hello.version,
    held: hello.held && fenceToProto(hello.held),
    devices: hello.devices.map(deviceToProto),
    privateAddresses: [...hello.privateAddresses],
    // Coordinators of earlier versions would refuse a kind that they don't know.
    channels: hello.channels.filter((kind) => kind !== "ssh").map((kind) => channelKinds[kind]),
    publicMtu: hello.publicMtu,
    offlineHook: hello.offlineHook ?? false,
    resetsConnections: hello.resetsConnections ?? false,
    kernel: hello.kernel === undefined ? Buffer.alloc(0) : Buffer.from(hexToBytes(hello.kernel)),
    features: [...(hello.features ?? [])],
    takesChanges: hello.takesChanges ?? false,
    wireguardKey: Buffer.from(hello.wireguardKey ?? "", "base64"),
    tunnelAddress: hello.tunnelAddress ?? "",
    sshKey: Buffer.from(hello.sshKey ?? "", "base64"),
    receiptCover: hello.receiptCover && Buffer.from(hello.receiptCover),
    checks: [...(hello.checks ?? [])],
    peers: peersToProto(hello.peers),
  };
}

export function helloFromProto(message: NodeHelloMessage): Result<NodeHello, string> {
  return decode(() => ({
    name: readName("name", message.name),
    kind: readEnum("kind", nodeKinds, message.kind),
    boot: readHex("boot", message.boot, bootBytes),
    version: readText("version", message.version),
    ...(message.held && { held: readFence("held", message.held) }),
    devices: readList("devices", message.devices, limits.devicesMax, readDevice),
    privateAddresses: readList(
      "private_addresses",
      message.privateAddresses,
      limits.addressesPerDeviceMax,
      (text, field) => readAddress(field, text),
    ),
    channels: [
      ...readList("channels", message.channels, channelKindsMax, (kind, field) => readEnum(field, channelKinds, kind)),
      ...(message.sshKey.length > 0 ? (["ssh"] as const) : []),
    ],
    publicMtu: message.publicMtu === 0 ? 0 : readMtu("public_mtu", message.publicMtu),
    ...(message.offlineHook && { offlineHook: true }),
    ...(message.resetsConnections && { resetsConnections: true }),
    ...(message.kernel.length > 0 && { kernel: readHex("kernel", message.kernel, kernelBytes) }),
    ...(message.features.length > 0 && { features: nodeFeatures.filter((known) => message.features.includes(known)) }),
    ...(message.takesChanges && { takesChanges: true }),
    ...readPeers(message.peers),
    ...(message.wireguardKey.length > 0 && { wireguardKey: readKey("wireguard_key", message.wireguardKey) }),
    ...(message.sshKey.length > 0 && { sshKey: readKey("ssh_key", message.sshKey) }),
    ...(message.receiptCover !== undefined && { receiptCover: message.receiptCover }),
    ...(message.checks.length > 0 && {
      checks: readList("checks", message.checks, limits.requestsMax, (name, field) => readName(field, name)),
    }),
    ...(message.tunnelAddress !== "" && { tunnelAddress: readAddress("tunnel_address", message.tunnelAddress) }),
  }));
}

export function statusToProto(status: NodeStatus): NodeStatusMessage {
  return {
    applied: status.applied && fenceToProto(status.applied),
    faults: status.faults.map(faultToProto),
    marks: status.barriers.map(({ id, positions, flows }) => ({
      id,
      positions: positions.map(positionToProto),
      flows: BigInt(flows),
    })),
    loads: status.loads.map(({ id, entries }) => ({ id, entries: BigInt(entries) })),
    proofs: status.proofs.map((proof) => ({ ...proof })),
    drains: status.drains.map(drainToProto),
    links: status.links.map((link) => ({ ...link })),
    retired: [...status.retired],
    ...serviceReportsToProto(status),
    ...clientReportsToProto(status),
    tracking: status.tracking && {
      ...status.tracking,
      unwatchedPorts: [...status.tracking.unwatchedPorts],
      trackedPorts: [...status.tracking.trackedPorts],
    },
    hooks: (status.hooks ?? []).map(({ id, outcome, message }) => ({
      id,
      outcome: hookOutcomeNumbers[outcome],
      message,
    })),
    hosting: status.hosting && { ...status.hosting, shards: [...status.hosting.shards] },
    ...troublesToProto(status),
    flowsUnpublished: status.flowsUnpublished ?? false,
    flowsTransferred: BigInt(status.flowsTransferred ?? 0),
    defaultHops: [...(status.defaultHops ?? [])],
    devices: (status.devices ?? []).map(deviceToProto),
    untracked: (status.untracked ?? []).map(({ address, ports }) => ({ address, ports: [...ports] })),
    floating: (status.floating ?? []).map((report) => ({
      ...report,
      connectionsLeft: BigInt(report.connectionsLeft),
      peers: [...report.peers],
      silentPeers: [...(report.silentPeers ?? [])],
    })),
    progress: (status.progress ?? []).map((report) => ({ ...report, sequence: BigInt(report.sequence) })),
  };
}

export function statusFromProto(message: NodeStatusMessage): Result<NodeStatus, string> {
  const max = limits.requestsMax;
  return decode(() => ({
    ...(message.applied && { applied: readFence("applied", message.applied) }),
    faults: readList("faults", message.faults, max, readFault),
    barriers: readList("marks", message.marks, max, (barrier, field) => ({
      id: readId(`${field}.id`, barrier.id),
      positions: readList(`${field}.positions`, barrier.positions, limits.positionsMax, readPosition),
      flows: readCount(`${field}.flows`, barrier.flows),
    })),
    loads: readList("loads", message.loads, max, (load, field) => ({
      id: readId(`${field}.id`, load.id),
      entries: readCount(`${field}.entries`, load.entries),
    })),
    proofs: readList("proofs", message.proofs, max, (proof, field) => ({
      id: readId(`${field}.id`, proof.id),
      sender: readName(`${field}.sender`, proof.sender),
      mtu: readMtu(`${field}.mtu`, proof.mtu),
    })),
    drains: readList("drains", message.drains, limits.addressesMax, readDrain),
    links: readList("links", message.links, limits.linksMax, readLinkReport),
    retired: readList("retired", message.retired, limits.addressesMax, (text, field) => readAddress(field, text)),
    ...readServiceReports(message),
    ...readClientReports(message),
    ...(message.tracking && {
      tracking: {
        ...message.tracking,
        unwatchedPorts: readPorts("tracking.unwatched_ports", message.tracking.unwatchedPorts),
        trackedPorts: readPorts("tracking.tracked_ports", message.tracking.trackedPorts),
      },
    }),
    ...(message.hooks.length > 0 && { hooks: readList("hooks", message.hooks, max, readHook) }),
    ...(message.hosting && { hosting: readHosting("hosting", message.hosting) }),
    ...readTroubles(message),
    ...(message.devices.length > 0 && { devices: readList("devices", message.devices, limits.devicesMax, readDevice) }),
    ...(message.flowsUnpublished && { flowsUnpublished: true }),
    ...(message.flowsTransferred > 0n && {
      flowsTransferred: readCount("flows_transferred", message.flowsTransferred),
    }),
    ...(message.defaultHops.length > 0 && {
      defaultHops: readList("default_hops", message.defaultHops, limits.addressesPerDeviceMax, (text, field) =>
        readAddress(field, text),
      ),
    }),
    ...(message.untracked.length > 0 && {
      untracked: readList("untracked", message.untracked, limits.addressesMax, ({ address, ports }, field) => ({
        address: readAddress(`${field}.address`, address),
        ports: readPorts(`${field}.ports`, ports),
      })),
    }),
    ...(message.floating.length > 0 && { floating: readList("floating", message.floating, max, readFloating) }),
    ...(message.progress.length > 0 && {
      progress: readList("progress", message.progress, limits.addressesMax, (report, field) => ({
        ...report,
        address: readAddress(`${field}.address`, report.address),
        sequence: readCount(`${field}.sequence`, report.sequence),
      })),
    }),
  }));
}

function readFloating(message: FloatingReportMessage, field: string): FloatingReport {
  return {
    address: readAddress(`${field}.address`, message.address),
    holds: message.holds,
    connectionsLeft: readCount(`${field}.connections_left`, message.connectionsLeft),
    peers: readList(`${field}.peers`, message.peers, limits.addressesPerDeviceMax, (text, at) => readAddress(at, text)),
    ...(message.silentPeers.length > 0 && {
      silentPeers: readList(`${field}.silent_peers`, message.silentPeers, limits.addressesPerDeviceMax, (text, at) =>
        readAddress(at, text),
      ),
    }),
  };
}

function readHosting(field: string, message: HostingReportMessage): HostingReport {
  return {
    readiness: readinessOf(message.readiness),
    shards: readList(`${field}.shards`, message.shards, limits.positionsMax, (shard, at) =>
      readInteger(at, shard, 0, shardMax),
    ),
    vacated: message.vacated,
    takers: message.takers,
  };
}

function deviceToProto(device: Device): DeviceMessage {
  return {
    name: device.name,
    linkAddress: Buffer.from(linkAddressToBytes(device.linkAddress)),
    mtu: device.mtu,
    addresses: device.addresses.map(({ address, prefixLength }) => `${address}/${prefixLength}`),
  };
}

function readDevice(message: DeviceMessage, field: string): Device {
  return {
    name: readText(`${field}.name`, message.name),
    linkAddress: readLinkAddress(`${field}.link_address`, message.linkAddress),
    mtu: readInteger(`${field}.mtu`, message.mtu, 0, deviceMtuMax),
    addresses: readList(`${field}.addresses`, message.addresses, limits.addressesPerDeviceMax, readDeviceAddress),
  };
}

/** Reads an address like "10.77.0.11/24". Unlike a prefix, it keeps its host bits. */
function readDeviceAddress(text: string, field: string): Device["addresses"][number] {
  const slash = text.lastIndexOf("/");
  const address = parseIpAddress(text.slice(0, slash));
  const prefix = parsePrefix(text);
  if (slash < 0 || address === undefined || prefix === undefined)
    throw new FieldFault(field, "an IP address with its prefix length", JSON.stringify(text));
  return { address, prefixLength: prefix.length };
}

function faultToProto(fault: NodeFault): NodeFaultMessage {
  return {
    code: errorCodeNumbers[fault.code],
    message: fault.message,
    address: fault.address ?? "",
    fence: fault.fence && fenceToProto(fault.fence),
    link: fault.link ?? 0,
  };
}

function readFault(message: NodeFaultMessage, field: string): NodeFault {
  return {
    code: readEnum(`${field}.code`, errorCodeNumbers, message.code),
    message: readText(`${field}.message`, message.message),
    ...(message.address !== "" && { address: readAddress(`${field}.address`, message.address) }),
    ...(message.fence && { fence: readFence(`${field}.fence`, message.fence) }),
    ...(message.link > 0 && { link: readLinkId(`${field}.link`, message.link) }),
  };
}

function readHook(message: NodeStatusMessage["hooks"][number], field: string): HookReport {
  return {
    id: readId(`${field}.id`, message.id),
    outcome: readEnum(`${field}.outcome`, hookOutcomeNumbers, message.outcome),
    message: readText(`${field}.message`, message.message),
  };
}

function drainToProto(drain: DrainReport): DrainReportMessage {
  return {
    address: drain.address,
    generation: drain.generation,
    open: BigInt(drain.open),
    atSwitch: drain.atSwitch === undefined ? undefined : BigInt(drain.atSwitch),
    opened: BigInt(drain.opened),
    cut: BigInt(drain.cut),
    superseded: BigInt(drain.superseded ?? 0),
    unresettable: BigInt(drain.unresettable ?? 0),
    longestSilenceMs: drain.longestSilenceMs,
    ended: drain.ended && endCountsToProto(drain.ended),
    interrupted: BigInt(drain.interrupted ?? 0),
    timedOut: BigInt(drain.timedOut ?? 0),
    cutsDone: [...(drain.cutsDone ?? [])],
    hasSynCookies: drain.hasSynCookies,
  };
}

function readDrain(message: DrainReportMessage, field: string): DrainReport {
  return {
    address: readAddress(`${field}.address`, message.address),
    generation: message.generation,
    open: readCount(`${field}.open`, message.open),
    ...(message.atSwitch !== undefined && { atSwitch: readCount(`${field}.at_switch`, message.atSwitch) }),
    opened: readCount(`${field}.opened`, message.opened),
    cut: readCount(`${field}.cut`, message.cut),
    ...(message.superseded > 0n && { superseded: readCount(`${field}.superseded`, message.superseded) }),
    ...(message.unresettable > 0n && { unresettable: readCount(`${field}.unresettable`, message.unresettable) }),
    ...(message.hasSynCookies !== undefined && { hasSynCookies: message.hasSynCookies }),
    ...(message.cutsDone.length > 0 && { cutsDone: message.cutsDone.slice(-cutOrdersMax) }),
    ...(message.ended && { ended: readEndCounts(`${field}.ended`, message.ended) }),
    ...(message.interrupted > 0n && { interrupted: readCount(`${field}.interrupted`, message.interrupted) }),
    ...(message.timedOut > 0n && { timedOut: readCount(`${field}.timed_out`, message.timedOut) }),
    ...(message.longestSilenceMs !== undefined && {
      longestSilenceMs: readDecimal(`${field}.longest_silence_ms`, message.longestSilenceMs),
    }),
  };
}

function readLinkReport(message: LinkReportMessage, field: string): LinkReport {
  const { fastPathObstacle, interruption, passedOnBytes, passedBackBytes, ...counters } = message;
  return {
    ...counters,
    id: readLinkId(`${field}.id`, message.id),
    ...(passedOnBytes !== undefined && passedBackBytes !== undefined && { passedOnBytes, passedBackBytes }),
    ...(fastPathObstacle !== undefined && {
      fastPathObstacle: readText(`${field}.fast_path_obstacle`, fastPathObstacle),
    }),
    ...(interruption !== undefined && { interruption: readText(`${field}.interruption`, interruption) }),
  };
}
