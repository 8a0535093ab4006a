/** Converts the watches and reports of visits to and from protobuf messages. The readers throw a FieldFault. */
import {
  fates,
  reportedVisitsMax,
  type SourceReport,
  stages,
  strayKinds,
  type TargetReport,
  type Visit,
} from "../../../core/clients/visits.ts";
import { listenersMax } from "../../../core/flow/port.ts";
import type { VisitReport, VisitWatch } from "../../../core/node/clients.ts";
import type * as proto from "../../gen/baton/v1/node.ts";
import { addressesMax } from "../limits.ts";
import { readAddress, readList } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";

export function visitWatchesToProto(watches: readonly VisitWatch[] = []): proto.VisitWatch[] {
  return watches.map((watch) => ({ ...watch, ports: [...watch.ports] }));
}

export function readVisitWatches(messages: readonly proto.VisitWatch[]): { visitWatches?: readonly VisitWatch[] } {
  const visitWatches = readList("visit_watches", messages, addressesMax, (message, field) => ({
    ...message,
    address: readAddress(`${field}.address`, message.address),
    ports: readList(`${field}.ports`, message.ports, listenersMax, readServicePort),
  }));
  return visitWatches.length > 0 ? { visitWatches } : {};
}

export function visitReportsToProto(reports: readonly VisitReport[] = []): proto.VisitReport[] {
  return reports.map(({ source, target, ...same }) => ({
    ...same,
    source: source && {
      ...source,
      known: source.known.map((visit) => ({ ...visit, fate: "" })),
      strays: [...source.strays],
    },
    target: target && { ...target, failures: [...target.failures] },
  }));
}

/** Leaves out fates and kinds that a later version has added. */
export function readVisitReports(messages: readonly proto.VisitReport[]): { visits?: readonly VisitReport[] } {
  const visits = readList("visits", messages, addressesMax, ({ address, generation, source, target }, field) => ({
    address: readAddress(`${field}.address`, address),
    generation,
    ...(source && { source: readSource(source, `${field}.source`) }),
    ...(target && { target: readTarget(target, `${field}.target`) }),
  }));
  return visits.length > 0 ? { visits } : {};
}

function readSource({ stage, known, strays }: proto.SourceVisits, field: string): SourceReport {
  return {
    stage: stages.find((one) => one === stage) ?? "late",
    known: readList(`${field}.known`, known, reportedVisitsMax, readVisit),
    strays: readList(`${field}.strays`, strays, listenersMax, (stray, at) =>
      strayKinds
        .filter((kind) => kind === stray.kind)
        .map((kind) => ({ port: readServicePort(stray.port, `${at}.port`), kind })),
    ).flat(),
  };
}

function readTarget({ wasAsked, hasServed, failures }: proto.TargetVisits, field: string): TargetReport {
  return {
    wasAsked,
    hasServed,
    failures: readList(`${field}.failures`, failures, reportedVisitsMax, (visit, at) =>
      fates.filter((fate) => fate === visit.fate).map((fate) => ({ ...readVisit(visit, at), fate })),
    ).flat(),
  };
}

function readVisit({ client, port }: proto.Visit, field: string): Visit {
  return { client: readAddress(`${field}.client`, client), port: readServicePort(port, `${field}.port`) };
}
