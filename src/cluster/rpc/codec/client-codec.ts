/** Converts the watches of clients and the proofs of a segment to and from protobuf messages. The readers throw a FieldFault. */

import { listenersMax } from "../../../core/flow/port.ts";
import type { ClientReport, ClientWatch } from "../../../core/node/clients.ts";
import {
  type SegmentReport,
  type SegmentRequest,
  segmentAnswersMax,
  segmentNeighboursMax,
} from "../../../core/node/segment.ts";
import type { NodeStatus } from "../../../core/node/status.ts";
import type * as proto from "../../gen/baton/v1/node.ts";
import { addressesMax } from "../limits.ts";
import { readLanAddress } from "./claim-codec.ts";
import { linkAddressToBytes, readAddress, readCount, readId, readLinkAddress, readList, readText } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";
import { readVisitReports, visitReportsToProto } from "./visit-codec.ts";

export function clientWatchesToProto(watches: readonly ClientWatch[] = []): proto.ClientWatch[] {
  return watches.map((watch) => ({ ...watch, ports: [...watch.ports] }));
}

export function readClientWatches(messages: readonly proto.ClientWatch[]): { clientWatches?: readonly ClientWatch[] } {
  const clientWatches = readList("client_watches", messages, addressesMax, ({ address, generation, ports }, field) => ({
    address: readAddress(`${field}.address`, address),
    generation,
    ports: readList(`${field}.ports`, ports, listenersMax, readServicePort),
  }));
  return clientWatches.length > 0 ? { clientWatches } : {};
}

export function segmentRequestsToProto(requests: readonly SegmentRequest[] = []): proto.SegmentRequest[] {
  return requests.map(({ neighbours, ...same }) => ({
    ...same,
    asksNeighbours: neighbours !== undefined,
    neighbours: [...(neighbours ?? [])],
  }));
}

export function readSegmentRequests(messages: readonly proto.SegmentRequest[]): {
  segments?: readonly SegmentRequest[];
} {
  const segments = readList("segments", messages, addressesMax, (message, field) => ({
    id: readId(`${field}.id`, message.id),
    ...readLanAddress(message, field),
    ...(message.asksNeighbours && {
      neighbours: readList(`${field}.neighbours`, message.neighbours, segmentNeighboursMax, (text, at) =>
        readAddress(at, text),
      ),
    }),
  }));
  return segments.length > 0 ? { segments } : {};
}

type Field = "clients" | "segments" | "visits";

export function clientReportsToProto({
  clients = [],
  segments = [],
  visits,
}: NodeStatus): Pick<proto.NodeStatus, Field> {
  return {
    visits: visitReportsToProto(visits),
    clients: clients.map(({ servedAgoMs, refused, unanswered, ...same }) => ({
      ...same,
      servedAgoMs: servedAgoMs === undefined ? undefined : BigInt(servedAgoMs),
      refused: [...refused],
      unanswered: [...unanswered],
    })),
    segments: segments.map(({ id, device, router = "", answers, isComplete }) => ({
      ...{ id, device, router, complete: isComplete },
      answers: answers.map(({ address, linkAddress }) => ({
        address,
        linkAddress: Buffer.from(linkAddressToBytes(linkAddress)),
      })),
    })),
  };
}

export function readClientReports(message: proto.NodeStatus): Pick<NodeStatus, Field> {
  const clients = readList("clients", message.clients, addressesMax, readClientReport);
  const segments = readList("segments", message.segments, addressesMax, readSegmentReport);
  return {
    ...(clients.length > 0 && { clients }),
    ...readVisitReports(message.visits),
    ...(segments.length > 0 && { segments }),
  };
}

function readClientReport(message: proto.ClientReport, field: string): ClientReport {
  const { generation, reached, servedAgoMs } = message;
  return {
    address: readAddress(`${field}.address`, message.address),
    generation,
    reached,
    ...(servedAgoMs !== undefined && { servedAgoMs: readCount(`${field}.served_ago_ms`, servedAgoMs) }),
    refused: readList(`${field}.refused`, message.refused, listenersMax, readServicePort),
    unanswered: readList(`${field}.unanswered`, message.unanswered, listenersMax, readServicePort),
  };
}

function readSegmentReport(message: proto.SegmentReport, field: string): SegmentReport {
  return {
    id: readId(`${field}.id`, message.id),
    device: readText(`${field}.device`, message.device),
    answers: readList(`${field}.answers`, message.answers, segmentAnswersMax, ({ address, linkAddress }, at) => ({
      address: readAddress(`${at}.address`, address),
      linkAddress: readLinkAddress(`${at}.link_address`, linkAddress),
    })),
    ...(message.router !== "" && { router: readAddress(`${field}.router`, message.router) }),
    isComplete: message.complete,
  };
}
