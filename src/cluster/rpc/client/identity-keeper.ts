/**
 * Keeps this process's identity current while it runs: renews the certificate, and asks the coordinators
 * which certificates to trust and which servers the cluster has.
 */

import { certificateFaults } from "../../../core/api/status.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { isLoopback, parseEndpoint } from "../../../runtime/endpoint.ts";
import type { Logger } from "../../../runtime/log.ts";
import { everyPulse } from "../../../runtime/pulse.ts";
import { backoffBoundMs, isAbort, sleep } from "../../../runtime/retry.ts";
import { AccessReceiptFile } from "../../authority/access-receipt.ts";
import { revokedRefusal } from "../../authority/call-access.ts";
import { Identity, type Trust } from "../../authority/identity.ts";
import { ownIdentity, useIdentity } from "../../authority/own-identity.ts";
import { faultAt } from "../../authority/validity.ts";
import { AuthorityServiceClient, type Trust as TrustMessage } from "../../gen/baton/v1/authority.ts";
import { knownEndpoints } from "../known-endpoints.ts";
import { ClockReporter } from "./clock-reporter.ts";
import { EndpointLearner } from "./endpoint-learner.ts";
import { CallFailed, Failover, hasCause } from "./failover.ts";
import { Renewal } from "./renewal.ts";
import { TrustCall } from "./trust-call.ts";

/** Together with the time that a server needs to react, a revocation takes effect within a quarter of a minute. */
const trustIntervalMs = 10_000;
const retryInitialMs = 1_000;
/** Interval at which the saved endpoints are read again. */
const reloadMs = 2_000;

export interface OwnIdentityOptions {
  /** The setting `identity`. Undefined: this process has none. */
  readonly file: string | undefined;
  /** Endpoints on which the service listens. */
  readonly listen: readonly string[];
  readonly log: Logger;
}

/**
 * Loads the file as the identity of this process. Throws a ServiceError if the file can't be used. Warns if the service
 * can be reached by other hosts without authentication.
 */
export function adoptIdentity({ file, listen, log }: OwnIdentityOptions): Identity | undefined {
  const identity = file === undefined ? undefined : Identity.read(file);
  useIdentity(identity);
  const open = listen.filter(isBeyondLoopback);
  if (identity === undefined && open.length > 0)
    log.warn(
      { listen: open },
      "other hosts can use this service without authentication: run `baton init` on a coordinator's host, then `baton join` here",
    );
  return identity;
}

function isBeyondLoopback(text: string): boolean {
  const endpoint = parseEndpoint(text);
  return endpoint?.kind === "tcp" && !isLoopback(endpoint.host);
}

/** For `/readyz`: why the coordinators refuse this process, if its certificate is the cause. */
export function identityTroubles(): readonly string[] {
  const identity = ownIdentity();
  if (identity === undefined) return [];
  const { name, role } = identity.subject;
  const next = `run  baton nodes add ${name} --role ${role}  on a control host, and the line that it prints here`;
  const { text } = revokedRefusal(name);
  // A longer refusal has the cause and the next step.
  if (identity.revocation !== undefined)
    return [identity.revocation.startsWith(`${text},`) ? identity.revocation : `${text}: to join again, ${next}`];
  const fault = faultAt(identity.validity, Date.now());
  return fault
    ? [`the certificate of ${name} ${certificateFaults[fault]}: if this host's clock is right, ${next}`]
    : [];
}

export interface KeeperOptions {
  readonly log: Logger;
  /** Another process renews the certificate; this one only reads the files again. */
  readonly shared?: boolean;
  /** Coordinators that this process knows now. Those that the identity names may no longer exist. */
  readonly known?: () => readonly string[];
  /** Hosts or endpoints at which clients reach this member. */
  readonly places?: readonly string[];
  /** Whether this process lacks a server. It then asks all coordinators for their endpoints, because one may be behind. */
  readonly isCutOff?: () => boolean;
}

/** Runs until the signal aborts. Returns at once if the process has no identity. */
export async function keepIdentity(
  { log, shared = false, known = () => [], places = [], isCutOff = () => false }: KeeperOptions,
  signal: AbortSignal,
): Promise<void> {
  const identity = ownIdentity();
  if (identity === undefined) return;
  const saved = knownEndpoints(identity);
  const endpoints = (): readonly string[] =>
    [...new Set([...saved.all("coordinators"), ...known()])].filter(
      (endpoint) => parseEndpoint(endpoint)?.kind === "tcp",
    );
  using coordinators = new Failover(endpoints);
  await using learner = new EndpointLearner({ saved, coordinators, log });
  const renewal = new Renewal({ identity, coordinators, endpoints, places, log });
  // A command may have pointed this member at other servers.
  using _reloads = everyPulse(systemClock, reloadMs, () => saved.reload());
  const trust = new TrustCall(new AccessReceiptFile(identity.file), log);
  using clockReporter = shared ? undefined : new ClockReporter(identity, endpoints);
  let failures = 0;
  try {
    for (;;) {
      try {
        if (shared) identity.reload();
        else {
          if (faultAt(identity.validity, Date.now()) !== undefined) identity.takeRenewed();
          const answer = await refresh(identity, coordinators, trust, learner, log, signal);
          clockReporter?.noteAnswer(answer.nowMs);
          await renewal.follow(answer, signal);
        }
        if (isCutOff()) await learner.askAll(endpoints(), signal);
        failures = 0;
      } catch (error) {
        signal.throwIfAborted();
        clockReporter?.noteFailure(error);
        if (failures++ === 0)
          log.warn({ error }, "could not ask the coordinators which certificates to trust; trying again");
      }
      const waitMs = failures === 0 ? trustIntervalMs : backoffBoundMs(failures, retryInitialMs, trustIntervalMs);
      await sleep(waitMs * (0.75 + Math.random() / 2), signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

async function refresh(
  identity: Identity,
  coordinators: Failover,
  trust: TrustCall,
  learner: EndpointLearner,
  log: Logger,
  signal: AbortSignal,
): Promise<TrustMessage> {
  const bounds = { signal, repeatable: true, skipsUnsupported: true };
  try {
    const answer = await trust.ask((request) => coordinators.call(AuthorityServiceClient, "getTrust", request, bounds));
    learner.take(answer.endpoints);
    identity.replace({ trust: trustOf(answer) });
    return answer;
  } catch (error) {
    if (error instanceof CallFailed && hasCause(error, "revoked") && !identity.isRevoked) {
      identity.noteRevoked(error.received.message);
      log.error({ reason: identityTroubles()[0] }, "the cluster refuses this member");
    }
    throw error;
  }
}

export function trustOf({
  plainAccepted,
  revoked,
  gossipMode,
  gossipKeys,
}: Omit<TrustMessage, "endpoints" | "authority" | "rotating">): Trust {
  const mode = (["accept", "send", "require"] as const).find((known) => known === gossipMode);
  const gossip = mode === undefined || gossipKeys.length === 0 ? undefined : { mode, keys: gossipKeys };
  return { plainAccepted, revoked, ...(gossip && { gossip }) };
}
