/** Converts the counts of new connections, and what follows from them, to and from protobuf messages. The readers throw a FieldFault. */
import { type ClientEvidence, clientOutcomes } from "../../../core/api/maintenance.ts";
import {
  type AttemptCounts,
  arrivalStates,
  failingSendersMax,
  type SenderCount,
  servedSendersMax,
} from "../../../core/clients/attempts.ts";
import { listenersMax } from "../../../core/flow/port.ts";
import type { BaselineReport } from "../../../core/node/clients.ts";
import type { MovedClients } from "../../gen/baton/v1/inventory.ts";
import type * as proto from "../../gen/baton/v1/node.ts";
import { addressesMax } from "../limits.ts";
import { readAddress, readCount, readList, readName } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";

export function attemptCountsToProto({ answered, failed, isOverflowing, ports }: AttemptCounts): proto.AttemptCounts {
  return {
    ...{ answered: BigInt(answered), failed: BigInt(failed), isOverflowing },
    ports: ports.map((port) => ({ ...port, failing: [...port.failing] })),
  };
}

export function readAttemptCounts(message: proto.AttemptCounts, reached: boolean, field: string): AttemptCounts {
  return {
    reached,
    ...readTotals(message, field),
    isOverflowing: message.isOverflowing,
    ports: readList(`${field}.ports`, message.ports, listenersMax, (port, at) => ({
      ...port,
      port: readServicePort(port.port, `${at}.port`),
      failing: readSenderCounts(port.failing, `${at}.failing`),
    })),
  };
}

export function baselineToProto({ ports, arrivals, sinceMoveMs, ...same }: BaselineReport): proto.BaselineReport {
  return {
    ...same,
    sinceMoveMs,
    arrivals: [...arrivals],
    ports: ports.map(({ port, rate, served, watched }) => ({
      ...{ port, rateAnswered: rate.answered, rateCountedMs: rate.countedMs, served: [...served] },
      ...{ ...watched, failing: [...watched.failing] },
    })),
  };
}

/** Leaves out the states of arrivals that a later version has added. */
export function readBaseline(message: proto.BaselineReport, field: string): BaselineReport {
  const { generation, isShort, sinceMoveMs } = message;
  return {
    ...{ address: readAddress(`${field}.address`, message.address), generation, isShort },
    ...(sinceMoveMs !== undefined && { sinceMoveMs }),
    ports: readList(`${field}.ports`, message.ports, listenersMax, ({ countedMs, answered, failed, ...port }, at) => ({
      port: readServicePort(port.port, `${at}.port`),
      rate: { answered: port.rateAnswered, countedMs: port.rateCountedMs },
      served: readList(`${at}.served`, port.served, servedSendersMax, (text, name) => readAddress(name, text)),
      watched: { countedMs, answered, failed, failing: readSenderCounts(port.failing, `${at}.failing`) },
    })),
    arrivals: readList(`${field}.arrivals`, message.arrivals, listenersMax, (arrivals, at) =>
      arrivalStates
        .filter((state) => state === arrivals.state)
        .map((state) => ({ port: readServicePort(arrivals.port, `${at}.port`), state })),
    ).flat(),
  };
}

export function clientEvidenceToProto(evidence: readonly ClientEvidence[] = []): MovedClients[] {
  return evidence.map(({ ports, counts, failures = [], ...same }) => ({
    ...same,
    ports: [...ports],
    counts: counts && { answered: BigInt(counts.answered), failed: BigInt(counts.failed) },
    failures: failures.map((failure) => ({ ...failure, senders: [...failure.senders] })),
  }));
}

export function readClientEvidence(name: string, messages: readonly MovedClients[]): ClientEvidence[] {
  return readList(name, messages, addressesMax, (message, field) => {
    const failures = readList(`${field}.failures`, message.failures, listenersMax, (failure, at) => ({
      ...failure,
      port: readServicePort(failure.port, `${at}.port`),
      senders: readList(`${at}.senders`, failure.senders, failingSendersMax, (text, name) => readAddress(name, text)),
    }));
    return {
      address: readAddress(`${field}.address`, message.address),
      target: readName(`${field}.target`, message.target),
      outcome: clientOutcomes.find((known) => known === message.outcome) ?? "unknown",
      ports: readList(`${field}.ports`, message.ports, listenersMax, readServicePort),
      ...(message.counts && { counts: readTotals(message.counts, `${field}.counts`) }),
      ...(failures.length > 0 && { failures }),
    };
  });
}

function readTotals(
  { answered, failed }: Readonly<Record<"answered" | "failed", bigint>>,
  field: string,
): Record<"answered" | "failed", number> {
  return { answered: readCount(`${field}.answered`, answered), failed: readCount(`${field}.failed`, failed) };
}

function readSenderCounts(messages: readonly proto.SenderCount[], field: string): SenderCount[] {
  return readList(field, messages, failingSendersMax, ({ sender, count }, at) => ({
    sender: readAddress(`${at}.sender`, sender),
    count,
  }));
}
