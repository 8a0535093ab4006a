/** The warnings about checks that can pass only after the flip (SPEC R29). */
import { type Check, deferralMs } from "../api/check.ts";
import { checksToDefer, destinationOf } from "../serving/judge.ts";
import { hasEnded } from "./phase.ts";
import type { RemapState } from "./record.ts";
import { returnsIfOverdue } from "./returns.ts";
import type { Route } from "./serving.ts";
import type { World } from "./world.ts";

const limit = `within ${deferralMs / 1_000} s after the switch`;

/** For a preview, which runs no check. */
export function expectedDeferrals(route: Route, { agents }: World): string[] {
  const { address, target, targetPrivate: own, edge, policy } = route;
  const checks = checksToDefer(agents.get(target)?.status, destinationOf(address, own, edge), own, policy.checks ?? []);
  return checks.map((check) => deferralText(check, route, true));
}

export function deferralWarnings({ record, live: { checks = [] } }: RemapState): string[] {
  if (hasEnded(record)) return [];
  return checks.flatMap(({ check, deferred, overdue, message }) => {
    if (overdue) return `the check ${check} has not passed at ${record.target} ${limit}: ${message}`;
    return deferred ? deferralText(check, record, returnsIfOverdue(record)) : [];
  });
}

function deferralText(check: Check, { address, source, target, targetPrivate }: Route, returns: boolean): string {
  const otherwise = returns ? `the address returns to ${source}` : "the check fails";
  return `the check ${check} is deferred, because the server of ${target} listens at ${targetPrivate}: unless it answers at ${address} ${limit}, ${otherwise}`;
}
