/** Converts orders and reports about claims to and from protobuf messages. The readers throw a FieldFault. */
import type { ChannelKind } from "../../../core/api/policy.ts";
import type { ClaimOrder, ClaimReport, LanAddress, PeerEnd } from "../../../core/node/claim.ts";
import type { WatchOrder } from "../../../core/node/state.ts";
import type * as proto from "../../gen/baton/v1/node.ts";
import { addressesMax, nodesMax, requestsMax } from "../limits.ts";
import { channelKinds } from "./enums.ts";
import {
  linkAddressToBytes,
  readAddress,
  readCount,
  readId,
  readInteger,
  readKey,
  readLinkAddress,
  readList,
  readName,
} from "./fields.ts";

type Field = "claims" | "inquiries" | "dismissed" | "peers";

export function claimOrdersToProto(order: WatchOrder): Pick<proto.WatchOrder, Field | "retired"> {
  const { claims = [], inquiries = [], dismissed = [], departed = [], peers } = order;
  return {
    claims: claims.map((one) => ({
      ...one,
      turn: one.turn,
      holderKernel: one.holderKernel ?? "",
      packetSize: one.packetSize ?? 0,
      veto: BigInt(one.veto ?? 0),
    })),
    inquiries: [...inquiries],
    dismissed: [...dismissed],
    retired: [...departed],
    peers: peersToProto(peers),
  };
}

export function readClaimOrders(message: proto.WatchOrder): Pick<WatchOrder, Field | "departed"> {
  const claims = readList("claims", message.claims, addressesMax, readClaimOrder);
  const inquiries = readList("inquiries", message.inquiries, requestsMax, readLanAddress);
  const dismissed = readList("dismissed", message.dismissed, addressesMax, (text, field) => readAddress(field, text));
  const departed = readList("retired", message.retired, nodesMax, (text, field) => readName(field, text));
  return {
    ...(claims.length > 0 && { claims }),
    ...(inquiries.length > 0 && { inquiries }),
    ...(dismissed.length > 0 && { dismissed }),
    ...(departed.length > 0 && { departed }),
    ...readPeers(message.peers),
  };
}

export function readLanAddress({ address, hostAddress }: proto.LanAddress, field: string): LanAddress {
  return {
    address: readAddress(`${field}.address`, address),
    hostAddress: readAddress(`${field}.host_address`, hostAddress),
  };
}

function readClaimOrder(message: proto.ClaimOrder, field: string): ClaimOrder {
  const { generation, turn, checked, packetSize, veto } = message;
  return {
    ...readLanAddress(message, field),
    generation,
    checked: readAddress(`${field}.checked`, checked),
    ...(message.holderKernel !== "" && { holderKernel: readId(`${field}.holder_kernel`, message.holderKernel) }),
    ...(turn !== undefined && { turn }),
    ...(packetSize > 0 && { packetSize }),
    ...(veto > 0n && { veto: readCount(`${field}.veto`, veto) }),
  };
}

export function claimReportToProto({ rival = "", cutOff, takenFrom, ...same }: ClaimReport): proto.ClaimReport {
  return {
    ...same,
    rival: Buffer.from(linkAddressToBytes(rival)),
    cutOff: cutOff === true,
    takenFrom,
    takenAgoMs: same.takenAgoMs === undefined ? undefined : BigInt(same.takenAgoMs),
    holderKernel: same.holderKernel ?? "",
  };
}

export function readClaimReport(message: proto.ClaimReport, field: string): ClaimReport {
  const { address, holds, unanswered, rival, cutOff, takenFrom } = message;
  return {
    address: readAddress(`${field}.address`, address),
    holds,
    unanswered,
    ...(rival.length > 0 && { rival: readLinkAddress(`${field}.rival`, rival) }),
    ...(message.holderKernel !== "" && { holderKernel: readId(`${field}.holder_kernel`, message.holderKernel) }),
    ...(cutOff && { cutOff }),
    ...(takenFrom !== undefined && { takenFrom }),
    ...(message.takenAgoMs !== undefined && { takenAgoMs: readCount(`${field}.taken_ago_ms`, message.takenAgoMs) }),
  };
}

export function peersToProto(peers: readonly PeerEnd[] = []): proto.PeerEnd[] {
  return peers.map((peer) => ({
    ...peer,
    linkAddress: Buffer.from(linkAddressToBytes(peer.linkAddress)),
    channels: [...peer.channels],
    wireguardKey: Buffer.from(peer.wireguardKey ?? "", "base64"),
    sshKey: Buffer.from(peer.sshKey ?? "", "base64"),
    tunnelAddress: peer.tunnelAddress ?? "",
  }));
}

export function readPeers(messages: readonly proto.PeerEnd[]): { readonly peers?: readonly PeerEnd[] } {
  const peers = readList("peers", messages, addressesMax, (peer, field) => ({
    name: readName(`${field}.name`, peer.name),
    address: readAddress(`${field}.address`, peer.address),
    prefixLength: readInteger(`${field}.prefix_length`, peer.prefixLength, 0, 128),
    linkAddress: readLinkAddress(`${field}.link_address`, peer.linkAddress),
    mtu: peer.mtu,
    channels: peer.channels.filter((kind): kind is ChannelKind => Object.hasOwn(channelKinds, kind)),
    ...(peer.wireguardKey.length > 0 && { wireguardKey: readKey(`${field}.wireguard_key`, peer.wireguardKey) }),
    ...(peer.sshKey.length > 0 && { sshKey: readKey(`${field}.ssh_key`, peer.sshKey) }),
    ...(peer.tunnelAddress !== "" && { tunnelAddress: readAddress(`${field}.tunnel_address`, peer.tunnelAddress) }),
  }));
  return peers.length > 0 ? { peers } : {};
}
