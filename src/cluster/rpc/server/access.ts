/**
 * Refuses calls that the caller's role does not allow, and replaces the names that requests claim by the proven one. So
 * the services behind it can rely on `requested_by`, and on the name of a node.
 */

import { ServerInterceptingCall, type ServerInterceptingCallInterface, type ServerInterceptor } from "@grpc/grpc-js";
import type { Explanation } from "../../../core/api/cause.ts";
import { systemClock } from "../../../runtime/clock.ts";
import type { Logger } from "../../../runtime/log.ts";
import { type Caller, provenName, refusalOf } from "../../authority/call-access.ts";
import type { Identity } from "../../authority/identity.ts";
import type { Subject } from "../../authority/role.ts";
import type { DrainRequest } from "../../gen/baton/v1/evacuation.ts";
import { NodeKind, type NodeReport } from "../../gen/baton/v1/node.ts";
import { toServiceError } from "../codec/errors.ts";
import { callerKey } from "./handler.ts";
import type { ConnectionEnds } from "./secure-port.ts";

export interface RefusedCall {
  /** What the caller has proven to be. */
  readonly by: string;
  readonly call: string;
  readonly reason: string;
}

export interface AccessOptions {
  readonly identity: Identity;
  readonly callerAt: (ends: ConnectionEnds) => Caller;
  readonly onRefused: (refused: RefusedCall) => void;
}

export function accessControl({ identity, callerAt, onRefused }: AccessOptions): ServerInterceptor {
  return ({ path }, call) => {
    const called = path.slice(1);
    const ends = call.getConnectionInfo();
    const caller = callerAt(ends);
    const refuse = (refusal: Explanation): void => {
      onRefused({ by: textOf(caller, ends), call: called, reason: refusal.text });
      deny(call, refusal);
    };
    return new ServerInterceptingCall(call, {
      start: (next) =>
        next({
          onReceiveMetadata: (metadata, pass) => {
            const refusal = refusalOf(caller, called, identity.trust.plainAccepted);
            if (refusal !== undefined) return refuse(refusal);
            metadata.remove(callerKey);
            if (caller.kind === "certified") metadata.set(callerKey, `${caller.subject.role} ${caller.subject.name}`);
            pass(metadata);
          },
          onReceiveMessage: (message: unknown, pass: (message: unknown) => void) => {
            if (caller.kind !== "certified") return pass(message);
            const claim = claimedNode(message, caller.subject) ?? claimedSource(called, message, caller.subject);
            if (claim === undefined) pass(withProvenName(message, provenName(caller)));
            else refuse({ cause: "other", text: claim });
          },
        }),
    });
  };
}

function deny(call: ServerInterceptingCallInterface, { cause, text }: Explanation): void {
  const { code, details, metadata } = toServiceError({ code: "ACCESS_DENIED", message: text, cause });
  call.sendStatus({ code, details, metadata });
}

const kinds = { agent: NodeKind.AGENT, gateway: NodeKind.GATEWAY } as const;

/** Why a node's hello is refused: it names another node than the certificate. */
function claimedNode(message: unknown, { role, name }: Subject): string | undefined {
  const report = (message as Partial<NodeReport> | undefined)?.report;
  if (report?.$case !== "hello") return undefined;
  if (report.value.name !== name)
    return `the certificate is that of ${name}, and the node calls itself ${report.value.name}`;
  const isOwnKind = (role === "agent" || role === "gateway") && kinds[role] === report.value.kind;
  return isOwnKind ? undefined : `the certificate of ${name} is for the role ${role}, and the node claims another one`;
}

/** Why an agent's evacuation is refused: it would decide for another instance. */
function claimedSource(call: string, message: unknown, { role, name }: Subject): string | undefined {
  if (role !== "agent" || !/^baton\.v1\.EvacuationService\/(?:EvacuateSelf|PlanDrain|Drain|UndoDrain)$/.test(call))
    return undefined;
  const { source, to = [] } = message as Partial<DrainRequest>;
  if (source !== name) return `${name} may evacuate only itself`;
  return to.length === 0 ? undefined : `${name} may not choose its targets: run the command on a control host`;
}

function withProvenName(message: unknown, name: string | undefined): unknown {
  if (name === undefined || typeof message !== "object" || message === null || !("requestedBy" in message))
    return message;
  return { ...message, requestedBy: name };
}

function textOf(caller: Caller, { remoteAddress }: ConnectionEnds): string {
  if (caller.kind === "certified") return `${caller.subject.role} ${caller.subject.name}`;
  return `${caller.kind} ${remoteAddress ?? "local"}`;
}

/** A caller that keeps trying gets one entry for each call within this time. */
const refusedIntervalMs = 10_000;
const refusedMax = 1_000;

/** Writes refused calls to the audit and the log. */
export function refusedCalls(
  audit: (action: "refused", entry: Readonly<Record<string, string>>) => void,
  log: Logger,
): (refused: RefusedCall) => void {
  const noted = new Map<string, number>();
  return ({ by, call, reason }) => {
    const key = `${by} ${call}`;
    const nowMs = systemClock.monotonicMs();
    if (nowMs - (noted.get(key) ?? Number.NEGATIVE_INFINITY) < refusedIntervalMs) return;
    if (noted.size >= refusedMax) noted.clear();
    noted.set(key, nowMs);
    audit("refused", { by, call, reason });
    log.warn({ by, call, reason }, "refused a call");
  };
}
