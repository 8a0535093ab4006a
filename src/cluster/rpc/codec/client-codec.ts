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
import { attemptCountsToProto, baselineToProto, readAttemptCounts, readBaseline } from "./attempt-codec.ts";
import { readLanAddress } from "./claim-codec.ts";
import { linkAddressToBytes, readAddress, readCount, readId, readLinkAddress, readList, readText } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";

export function clientWatchesToProto(watches: readonly ClientWatch[] = []): proto.ClientWatch[] {
  return watches.map((watch) => ({ ...watch, ports: [...watch.ports] }));
}

export function readClientWatches(messages: readonly proto.ClientWatch[]): { clientWatches?: readonly ClientWatch[] } {
  return messages.length > 0 ? { clientWatches: readList("client_watches", messages, addressesMax, readWatch) } : {};
}

export function readBaselineWatches(messages: readonly proto.ClientWatch[]): {
  baselineWatches?: readonly ClientWatch[];
} {
  return messages.length > 0
    ? { baselineWatches: readList("baseline_watches", messages, addressesMax, readWatch) }
    : {};
}

function readWatch({ address, generation, ports }: proto.ClientWatch, field: string): ClientWatch {
  return {
    address: readAddress(`${field}.address`, address),
    generation,
    ports: readList(`${field}.ports`, ports, listenersMax, readServicePort),
  };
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

type Field = "clients" | "segments" | "baselines";

export function clientReportsToProto({
  clients = [],
  segments = [],
  baselines = [],
}: NodeStatus): Pick<proto.NodeStatus, Field | "visits"> {
  return {
    visits: [],
    baselines: baselines.map(baselineToProto),
    clients: clients.map(({ servedAgoMs, counts, ...same }) => ({
      ...same,
      servedAgoMs: servedAgoMs === undefined ? undefined : BigInt(servedAgoMs),
      counts: counts && attemptCountsToProto(counts),
      refused: [],
      unanswered: [],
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
  const baselines = readList("baselines", message.baselines, addressesMax, readBaseline);
  const segments = readList("segments", message.segments, addressesMax, readSegmentReport);
  return {
    ...(clients.length > 0 && { clients }),
    ...(baselines.length > 0 && { baselines }),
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
    ...(message.counts && { counts: readAttemptCounts(message.counts, reached, `${field}.counts`) }),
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
