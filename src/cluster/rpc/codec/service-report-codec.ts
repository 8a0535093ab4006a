/** Converts the parts of a node's status that describe its services and their clients. The reader throws a FieldFault. */

import { listenersMax } from "../../../core/flow/port.ts";
import type { NodeStatus } from "../../../core/node/status.ts";
import type * as proto from "../../gen/baton/v1/node.ts";
import { addressesMax, nodesMax, requestsMax } from "../limits.ts";
import { readCheckResult } from "./check-codec.ts";
import { claimReportToProto, readClaimReport } from "./claim-codec.ts";
import { groupsToProto, readGroups, readSide, sideToProto } from "./drain-codec.ts";
import { readAddress, readList, readPresent, readText } from "./fields.ts";
import { drainStatusToProto, readDrainStatus } from "./inventory-codec.ts";
import { readServicePort } from "./port-codec.ts";
import { readUnreached } from "./reach-codec.ts";

type Field =
  | "checks"
  | "listeners"
  | "censuses"
  | "sides"
  | "hosts"
  | "databases"
  | "bgpSessions"
  | "claims"
  | "drainStatus"
  | "unreached"
  | "oldPathsInUse";

export function serviceReportsToProto(status: NodeStatus): Pick<proto.NodeStatus, Field> {
  const { checks = [], listeners, latePorts, censuses = [], sides = [], hosts = [] } = status;
  return {
    checks: checks.map(({ address, isCertificateExpired, ...result }) => ({
      address,
      result,
      certificateExpired: isCertificateExpired,
    })),
    listeners: listeners && {
      listeners: listeners.map((each) => ({ directRouting: false, ...each, clientsAt: [...(each.clientsAt ?? [])] })),
      late: latePorts && { ports: [...latePorts] },
    },
    censuses: censuses.map((summary) => ({ address: summary.address, groups: groupsToProto(summary) })),
    sides: sides.map((side) => ({ address: side.address, counts: sideToProto(side) })),
    hosts: [...hosts],
    databases: [...(status.databases ?? [])],
    bgpSessions: status.bgpSessions,
    drainStatus: status.drainStatus && drainStatusToProto(status.drainStatus),
    oldPathsInUse: [...(status.oldPathsInUse ?? [])],
    unreached: [...(status.unreached ?? [])],
    claims: (status.claims ?? []).map(claimReportToProto),
  };
}

export function readServiceReports(message: proto.NodeStatus): Pick<NodeStatus, Field | "latePorts"> {
  const late = message.listeners?.late;
  const addressOf = ({ address }: { address: string }, field: string) => ({
    address: readAddress(`${field}.address`, address),
  });
  const checks = readList("checks", message.checks, requestsMax, (report, field) => ({
    ...addressOf(report, field),
    ...readCheckResult(readPresent(`${field}.result`, report.result), field),
    ...(report.certificateExpired !== undefined && { isCertificateExpired: report.certificateExpired }),
  }));
  const listeners = readList("listeners", message.listeners?.listeners ?? [], listenersMax, (report, field) => ({
    ...addressOf(report, field),
    port: readServicePort(report.port, `${field}.port`),
    ...(report.directRouting && { directRouting: true as const }),
    ...(report.needsClients !== undefined && { needsClients: report.needsClients }),
    ...(report.clientsAt.length > 0 && {
      clientsAt: readList(`${field}.clients_at`, report.clientsAt, addressesMax, (text, at) => readAddress(at, text)),
    }),
  }));
  const databases = readList("databases", message.databases, listenersMax, (report, field) => ({
    ...addressOf(report, field),
    port: readServicePort(report.port, `${field}.port`),
    server: readText(`${field}.server`, report.server),
  }));
  const censuses = readList("censuses", message.censuses, addressesMax, (report, field) => ({
    ...addressOf(report, field),
    ...readGroups(field, report.groups),
  }));
  const sides = readList("sides", message.sides, addressesMax, (report, field) => ({
    ...addressOf(report, field),
    ...readSide(field, report.counts),
  }));
  const hosts = readList("hosts", message.hosts, nodesMax, ({ host, answers }, field) => ({
    host: readAddress(`${field}.host`, host),
    answers,
  }));
  const oldPathsInUse = readList("old_paths_in_use", message.oldPathsInUse, addressesMax, (text, field) =>
    readAddress(field, text),
  );
  const unreached = readUnreached(message.unreached);
  return {
    ...(unreached.length > 0 && { unreached }),
    ...(oldPathsInUse.length > 0 && { oldPathsInUse }),
    ...(checks.length > 0 && { checks }),
    ...(message.listeners && { listeners }),
    ...(late && { latePorts: readList("listeners.late", late.ports, listenersMax, readServicePort) }),
    ...(databases.length > 0 && { databases }),
    ...(message.bgpSessions !== undefined && { bgpSessions: message.bgpSessions }),
    ...(message.drainStatus && { drainStatus: readDrainStatus(message.drainStatus) }),
    ...(censuses.length > 0 && { censuses }),
    ...(sides.length > 0 && { sides }),
    ...(hosts.length > 0 && { hosts }),
    ...(message.claims.length > 0 && { claims: readList("claims", message.claims, addressesMax, readClaimReport) }),
  };
}
