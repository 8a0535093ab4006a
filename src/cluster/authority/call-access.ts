/**
 * Who may make which gRPC call: the one table that servers, the documentation and the tests use. A call that is not in it
 * is refused.
 */
import type { Explanation } from "../../core/api/cause.ts";
import { nodeRoles, personRoles, type Role, type Subject, userRoles } from "./role.ts";

/** `guest`: a client that uses TLS without a certificate, as before it joins. */
export type CallerRole = Role | "guest";
export const callerRoles: readonly CallerRole[] = [...nodeRoles, ...userRoles, "guest"];

/** A coordinator that does not lead forwards the calls of its Unix socket, where only root can make them. */
const people: readonly CallerRole[] = ["coordinator", ...personRoles];
const operators: readonly CallerRole[] = ["coordinator", "operate", "administer"];
const proxiedAdministrators: readonly CallerRole[] = ["coordinator", "administer"];
const administrators: readonly CallerRole[] = ["administer"];
const flowReaders: readonly CallerRole[] = ["coordinator", "tracker", "agent", ...personRoles];
const holders: readonly CallerRole[] = ["coordinator", "tracker", "agent", "administer"];
const members: readonly CallerRole[] = [...nodeRoles, ...userRoles];
/** `baton status` uses the certificate of its host. Its calls change nothing. */
const statusReaders: readonly CallerRole[] = [...nodeRoles, ...personRoles];
/** `baton drain` and `baton resume` use the certificate of their host's agent. These calls change nothing. */
const drainReaders: readonly CallerRole[] = ["coordinator", "agent", ...personRoles];

export const callAccess: Readonly<Record<string, readonly CallerRole[]>> = {
  "baton.v1.NodeService/Connect": ["agent", "gateway"],
  "baton.v1.RemapService/CreateRemap": operators,
  "baton.v1.RemapService/CreateRemaps": operators,
  "baton.v1.RemapService/PreviewRemap": drainReaders,
  "baton.v1.RemapService/GetRemap": people,
  "baton.v1.RemapService/ListRemaps": statusReaders,
  "baton.v1.RemapService/WatchRemap": drainReaders,
  "baton.v1.RemapService/AbortRemap": operators,
  "baton.v1.RemapService/CutRemap": operators,
  "baton.v1.RemapService/ReleaseRemap": operators,
  "baton.v1.RemapService/SetDeadline": operators,
  "baton.v1.RemapService/CutConnections": operators,
  "baton.v1.RemapService/SetShare": operators,
  "baton.v1.RemapService/AbortAndCutRemap": operators,
  "baton.v1.EvacuationService/PlanEvacuation": people,
  "baton.v1.EvacuationService/Evacuate": operators,
  "baton.v1.EvacuationService/EvacuateSelf": ["agent"],
  "baton.v1.EvacuationService/PlanDrain": drainReaders,
  "baton.v1.EvacuationService/Drain": ["coordinator", "agent", "operate", "administer"],
  "baton.v1.EvacuationService/UndoDrain": ["coordinator", "agent", "operate", "administer"],
  "baton.v1.EvacuationService/GetEvacuation": people,
  "baton.v1.EvacuationService/ListEvacuations": people,
  "baton.v1.EvacuationService/WatchEvacuation": drainReaders,
  "baton.v1.EvacuationService/StopEvacuation": operators,
  "baton.v1.MaintenanceService/DrainHost": operators,
  "baton.v1.MaintenanceService/ResumeHost": operators,
  "baton.v1.InventoryService/ListAddresses": drainReaders,
  "baton.v1.InventoryService/AddAddress": operators,
  "baton.v1.InventoryService/RemoveAddress": operators,
  "baton.v1.InventoryService/UpdateAddress": operators,
  "baton.v1.InventoryService/ListFloatingAddresses": statusReaders,
  "baton.v1.InventoryService/ListInstances": statusReaders,
  "baton.v1.InventoryService/RemoveInstance": operators,
  "baton.v1.InventoryService/CordonInstance": operators,
  "baton.v1.InventoryService/ListGateways": statusReaders,
  "baton.v1.InventoryService/RemoveGateway": operators,
  "baton.v1.InventoryService/BeginAnew": proxiedAdministrators,
  "baton.v1.ClusterService/ListMembers": drainReaders,
  "baton.v1.ClusterService/ListShards": people,
  "baton.v1.ClusterService/MoveShard": operators,
  "baton.v1.ClusterService/SetBuckets": operators,
  "baton.v1.StatusService/GetStatus": statusReaders,
  "baton.v1.StatusService/ListBrokenPaths": statusReaders,
  "baton.v1.WatchService/WatchCluster": people,
  "baton.v1.OwnerService/LookupOwners": people,
  "baton.v1.TrackerService/LookupFlows": flowReaders,
  "baton.v1.TrackerService/ListFlows": flowReaders,
  "baton.v1.TrackerService/WatchFlows": flowReaders,
  "baton.v1.TrackerService/CountFlows": flowReaders,
  "baton.v1.TrackerService/CountChanges": flowReaders,
  "baton.v1.TrackerService/Barrier": flowReaders,
  "baton.v1.TrackerService/GetAssignment": flowReaders,
  "baton.v1.TrackerService/ListReplicas": holders,
  "baton.v1.TrackerService/TransferShard": holders,
  "baton.v1.AuthorityService/Join": ["guest"],
  "baton.v1.AuthorityService/Renew": members,
  "baton.v1.AuthorityService/GetTrust": members,
  "baton.v1.AuthorityService/WatchEndpoints": members,
  "baton.v1.AuthorityService/CreateToken": administrators,
  "baton.v1.AuthorityService/CreateReusableToken": administrators,
  "baton.v1.AuthorityService/ListReusableTokens": people,
  "baton.v1.AuthorityService/RevokeReusableToken": administrators,
  "baton.v1.AuthorityService/AddUser": administrators,
  "baton.v1.AuthorityService/ListCredentials": statusReaders,
  "baton.v1.AuthorityService/Revoke": administrators,
  "baton.v1.AuthorityService/RotateGossipKey": administrators,
  "baton.v1.AuthorityService/RequireCertificates": administrators,
  "baton.v1.AuthorityService/RotateAuthority": administrators,
  "baton.v1.AuthorityService/ReportAuthority": members,
  "baton.v1.ControlService/InviteControlHost": administrators,
  "baton.v1.ControlService/RemoveControlHost": administrators,
  "baton.v1.ControlService/RetryStoreMove": administrators,
  "baton.v1.ControlService/ListControlHosts": people,
  "baton.v1.ControlService/EnrolControlHost": ["coordinator"],
  "baton.v1.ControlService/GetControlPlan": ["coordinator"],
  "grpc.health.v1.Health/Check": callerRoles,
  "grpc.health.v1.Health/Watch": callerRoles,
  "grpc.reflection.v1.ServerReflection/ServerReflectionInfo": members,
  "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": members,
};

/** Which nodes may answer the calls of a service. Clients check it, so that no agent can pose as a coordinator. */
export function mayServe(role: Role, service: string): boolean {
  if (service.startsWith("grpc.")) return role === "coordinator" || role === "tracker" || role === "agent";
  if (service === "baton.v1.TrackerService") return role === "coordinator" || role === "tracker" || role === "agent";
  return role === "coordinator";
}

/** Whether a service, or one of its calls, needs TLS even while the cluster accepts connections without. */
export function needsTls(name: string): boolean {
  return /^baton\.v1\.(?:Authority|Control)Service\b/.test(name);
}

/** Who makes a call. */
export type Caller =
  /** By the Unix socket, whose file only root and its group may use. */
  | { readonly kind: "local" }
  | { readonly kind: "certified"; readonly subject: Subject }
  | { readonly kind: "guest" }
  /** Without TLS. */
  | { readonly kind: "plain" }
  /** With a certificate that is not valid. */
  | { readonly kind: "invalid"; readonly refusal: Explanation };

/** Why the caller may not make the call. Undefined: it may. `plainAccepted`: callers without TLS are not refused yet. */
export function refusalOf(caller: Caller, call: string, plainAccepted: boolean): Explanation | undefined {
  switch (caller.kind) {
    case "local":
      return undefined;
    case "plain":
      if (!plainAccepted) return uncertified("this cluster accepts only members with a certificate");
      return needsTls(call) ? uncertified(`${call} needs TLS`) : undefined;
    case "invalid":
      return caller.refusal;
    case "guest":
      if (callAccess[call]?.includes("guest")) return undefined;
      return uncertified(`${call} needs a certificate`);
    case "certified": {
      const { role, name } = caller.subject;
      const roles = callAccess[call] ?? [];
      if (roles.includes(role)) return undefined;
      const allowed = roles.length === 0 ? "nobody" : roles.join(", ");
      return { cause: "role", text: `${name} has the role ${role}, and ${call} is for ${allowed}` };
    }
    default:
      return caller satisfies never;
  }
}

/** The refusal by which a member learns that it is revoked. */
export function revokedRefusal(name: string): Explanation {
  return { cause: "revoked", text: `the certificate of ${name} is revoked` };
}

/** The same for a host that the leader has forgotten. */
export function forgottenRefusal(name: string): Explanation {
  const next = "to join again, run  baton join  with a reusable token on that host";
  const { text, cause } = revokedRefusal(name);
  return { cause, text: `${text}, because the host was away for too long and the cluster has forgotten it: ${next}` };
}

/** `code`: OpenSSL's. */
export function dateRefusal(code: string): Explanation {
  const next = "check the clocks of both hosts; if they are right, join again with a new token";
  return { cause: "clock", text: `the certificate is not valid now (${code}): ${next}` };
}

function uncertified(found: string): Explanation {
  return { cause: "certificate", text: `${found}: ${howToJoin}` };
}

const howToJoin = "on a host use `baton join`, as a user ask an administrator for `baton users add`";

/**
 * The name that requests and the audit get. Undefined: the one that the caller gives. A local caller is root already, and may
 * say who it is; a coordinator forwards such calls.
 */
export function provenName(caller: Caller): string | undefined {
  return caller.kind === "certified" && caller.subject.role !== "coordinator" ? caller.subject.name : undefined;
}
