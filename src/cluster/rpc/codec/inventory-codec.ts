/** Converts the addresses, instances and gateways of InventoryService to and from protobuf messages. */

import {
  type DrainStatus,
  drainHookStates,
  heldPortsMax,
  otherServersMax,
  vanishedPortsMax,
} from "../../../core/api/drain.ts";
import type { AddressEdge } from "../../../core/api/edge.ts";
import { type AddressUpdate, standbysMax } from "../../../core/api/requests.ts";
import type { Result } from "../../../core/api/result.ts";
import type { AddressView, FloatingAddressView, GatewayView, InstanceView } from "../../../core/api/views.ts";
import { formatPrefix } from "../../../core/flow/address.ts";
import { portsPerAddressMax } from "../../../core/flow/port.ts";
import type {
  AddressEdge as AddressEdgeMessage,
  Address as AddressMessage,
  DrainStatus as DrainStatusMessage,
  FloatingAddress as FloatingAddressMessage,
  Gateway as GatewayMessage,
  Instance as InstanceMessage,
  UpdateAddressRequest,
} from "../../gen/baton/v1/inventory.ts";
import { addressesMax, addressesPerDeviceMax, devicesMax, nodesMax } from "../limits.ts";
import { clientEvidenceToProto, readClientEvidence } from "./attempt-codec.ts";
import { heldBackToProto, readHeldBack, readTroubles, troublesToProto } from "./cause-codec.ts";
import { checksToProto, checkTextsOf, readChecks } from "./check-codec.ts";
import { decode, readAddress, readCount, readId, readList, readName, readPrefix, readText } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";
import { readRemarks } from "./remap-codec.ts";

export function addressToProto(view: AddressView): AddressMessage {
  const { private: privateAddress, remap = "", relay = "", ports = [], edge, ...rest } = view;
  const { group = "", standbys = [], checks = [], onFailover, warnings = [], ...same } = rest;
  const mappings = ports.map(({ private: own, ...mapping }) => ({ relay: "", ...mapping, privateAddress: own }));
  return {
    takenBy: "",
    standbyPrefix: "",
    ...same,
    privateAddress,
    remap,
    relay,
    ports: mappings,
    group,
    standbys: [...standbys],
    ...checksToProto(checks),
    cutOnFailover: onFailover === "cut",
    warnings: [...warnings],
    edge: edge && { tunnel: false, packetSize: 0, ...edge },
  };
}

export function addressFromProto(message: AddressMessage): Result<AddressView, string> {
  return decode(() => ({
    address: readAddress("address", message.address),
    instance: readName("instance", message.instance),
    private: readAddress("private_address", message.privateAddress),
    generation: message.generation,
    ...(message.remap !== "" && { remap: readId("remap", message.remap) }),
    ...(message.relay !== "" && { relay: readName("relay", message.relay) }),
    ...(message.edge !== undefined && { edge: readEdge(message.edge) }),
    ...(message.group !== "" && { group: readName("group", message.group) }),
    ...(message.standbys.length > 0 && { standbys: readStandbys(message.standbys) }),
    ...(message.standbyPrefix !== "" && { standbyPrefix: readName("standby_prefix", message.standbyPrefix) }),
    ...(checkTextsOf(message).length > 0 && { checks: readChecks("checks", checkTextsOf(message)) }),
    ...(message.takenBy !== "" && { takenBy: readName("taken_by", message.takenBy) }),
    ...(message.cutOnFailover && { onFailover: "cut" as const }),
    ...(message.warnings.length > 0 && { warnings: readRemarks(message.warnings) }),
    ...(message.ports.length > 0 && {
      ports: readList("ports", message.ports, portsPerAddressMax, (mapping, field) => ({
        port: readServicePort(mapping.port, `${field}.port`),
        instance: readName(`${field}.instance`, mapping.instance),
        private: readAddress(`${field}.private_address`, mapping.privateAddress),
        ...(mapping.relay !== "" && { relay: readName(`${field}.relay`, mapping.relay) }),
      })),
    }),
  }));
}

function readStandbys(names: readonly string[]): readonly string[] {
  return [...new Set(readList("standbys", names, standbysMax, (name, field) => readName(field, name)))];
}

/** People also write a prefix as a pattern, such as `web-*`. */
function readStandbyPrefix(text: string): string {
  return text === "" ? "" : readName("standby_prefix", text.replace(/(?<=.)\*$/, "")).toLowerCase();
}

type UpdateMessage = Omit<UpdateAddressRequest, "address" | "requestedBy">;

export function updateToProto({ group, standbys, standbyPrefix, checks, onFailover }: AddressUpdate): UpdateMessage {
  return {
    group,
    standbys: standbys && { values: [...standbys] },
    standbyPrefix,
    checks: checks && { values: [...checks] },
    cutOnFailover: onFailover && onFailover === "cut",
  };
}

/** Throws a FieldFault. */
export function readUpdate({ group, standbys, standbyPrefix, checks, cutOnFailover }: UpdateMessage): AddressUpdate {
  return {
    ...(group !== undefined && { group: group === "" ? "" : readName("group", group).toLowerCase() }),
    ...(standbys && { standbys: readStandbys(standbys.values) }),
    ...(standbyPrefix !== undefined && { standbyPrefix: readStandbyPrefix(standbyPrefix) }),
    ...(checks && { checks: readChecks("checks", checks.values) }),
    ...(cutOnFailover !== undefined && { onFailover: cutOnFailover ? "cut" : "follow" }),
  };
}

function readEdge({ name, onHost, tunnel, packetSize }: AddressEdgeMessage): AddressEdge {
  return {
    name: readName("edge.name", name),
    onHost,
    ...(tunnel && { tunnel }),
    ...(packetSize > 0 && { packetSize }),
  };
}

export function floatingToProto({ address, hosts }: FloatingAddressView): FloatingAddressMessage {
  return {
    address,
    hosts: hosts.map((host) => ({
      ...host,
      connectionsLeft: BigInt(host.connectionsLeft),
      ownAddresses: [...host.ownAddresses],
    })),
  };
}

export function floatingFromProto(message: FloatingAddressMessage): Result<FloatingAddressView, string> {
  return decode(() => ({
    address: readAddress("address", message.address),
    hosts: readList("hosts", message.hosts, nodesMax, (host, field) => ({
      instance: readName(`${field}.instance`, host.instance),
      connected: host.connected,
      holds: host.holds,
      connectionsLeft: readCount(`${field}.connections_left`, host.connectionsLeft),
      ownAddresses: readList(`${field}.own_addresses`, host.ownAddresses, addressesMax, (text, at) =>
        readAddress(at, text),
      ),
    })),
  }));
}

export function instanceToProto(view: InstanceView): InstanceMessage {
  return {
    name: view.name,
    privateAddresses: [...view.privateAddresses],
    networks: [...(view.networks ?? [])],
    addresses: [...view.addresses],
    connected: view.connected,
    lastSeenMs: BigInt(view.lastSeenMs ?? 0),
    version: view.version,
    ...heldBackToProto(view),
    ...troublesToProto(view),
    flowsUnknown: view.flowsUnknown ?? false,
    flowsOnDemand: view.flowsOnDemand ?? false,
    coveredAddresses: [...(view.coveredAddresses ?? [])],
    cordoned: view.cordoned ?? false,
    drained: view.drained ?? false,
    leftInOrder: view.leftInOrder ?? false,
    drainStatus: view.drainStatus && drainStatusToProto(view.drainStatus),
    movedClients: clientEvidenceToProto(view.movedClients),
  };
}

export function instanceFromProto(message: InstanceMessage): Result<InstanceView, string> {
  return decode(() => ({
    name: readName("name", message.name),
    privateAddresses: readList("private_addresses", message.privateAddresses, addressesPerDeviceMax, (text, field) =>
      readAddress(field, text),
    ),
    addresses: readList("addresses", message.addresses, addressesMax, (text, field) => readAddress(field, text)),
    connected: message.connected,
    ...readLastSeen(message.lastSeenMs),
    version: readText("version", message.version),
    ...readHeldBack(message),
    ...readTroubles(message),
    ...(message.networks.length > 0 && {
      networks: readList("networks", message.networks, devicesMax * addressesPerDeviceMax, (text, field) =>
        formatPrefix(readPrefix(field, text)),
      ),
    }),
    ...(message.flowsUnknown && { flowsUnknown: true }),
    ...(message.flowsOnDemand && { flowsOnDemand: true }),
    ...(message.coveredAddresses.length > 0 && {
      coveredAddresses: readList("covered_addresses", message.coveredAddresses, addressesMax, (text, field) =>
        readAddress(field, text),
      ),
    }),
    ...(message.cordoned && { cordoned: true }),
    ...(message.drained && { drained: true }),
    ...(message.leftInOrder && { leftInOrder: true }),
    ...(message.drainStatus && { drainStatus: readDrainStatus(message.drainStatus) }),
    ...(message.movedClients.length > 0 && {
      movedClients: readClientEvidence("moved_clients", message.movedClients),
    }),
  }));
}

export function gatewayToProto(view: GatewayView): GatewayMessage {
  return { ...view, lastSeenMs: BigInt(view.lastSeenMs ?? 0), ...heldBackToProto(view), ...troublesToProto(view) };
}

export function gatewayFromProto(message: GatewayMessage): Result<GatewayView, string> {
  return decode(() => ({
    name: readName("name", message.name),
    connected: message.connected,
    ...readLastSeen(message.lastSeenMs),
    version: readText("version", message.version),
    current: message.current,
    ...readHeldBack(message),
    ...readTroubles(message),
  }));
}

function readLastSeen(ms: bigint): { readonly lastSeenMs?: number } {
  return ms === 0n ? {} : { lastSeenMs: readCount("last_seen_ms", ms) };
}

export function drainStatusToProto({ hook, held, isSample, otherServers = [] }: DrainStatus): DrainStatusMessage {
  const { state, message, vanishedPorts = [] } = hook;
  return {
    hook: state,
    hookMessage: message,
    vanishedPorts: [...vanishedPorts],
    held: [...held],
    isSample,
    otherServers: [...otherServers],
  };
}

export function readDrainStatus(message: DrainStatusMessage): DrainStatus {
  const { hook, hookMessage, vanishedPorts, held, isSample } = message;
  const otherServers = readList("drain_status.other_servers", message.otherServers, otherServersMax, (one, field) => ({
    port: readServicePort(one.port, `${field}.port`),
    program: readText(`${field}.program`, one.program),
    connections: one.connections,
  }));
  return {
    hook: {
      state: drainHookStates.find((known) => known === hook) ?? "waiting",
      message: readText("drain_status.hook_message", hookMessage),
      ...(vanishedPorts.length > 0 && {
        vanishedPorts: readList("drain_status.vanished_ports", vanishedPorts, vanishedPortsMax, readServicePort),
      }),
    },
    held: readList("drain_status.held", held, heldPortsMax, ({ port, program, busy, idle, vanished }, field) => ({
      port: readServicePort(port, `${field}.port`),
      program: readText(`${field}.program`, program),
      ...{ busy, idle, vanished },
    })),
    isSample,
    ...(otherServers.length > 0 && { otherServers }),
  };
}
