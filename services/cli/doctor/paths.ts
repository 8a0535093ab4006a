/** The services that members of the cluster can't reach, from the coordinators' table. */
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { askStatus } from "../../../src/cluster/rpc/client/status-client.ts";
import { hostNameOf } from "../../../src/core/api/control-host.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import type { BrokenPath } from "../../../src/core/reach/table.ts";
import { pathSentences, unexplainedPaths } from "../../../src/core/status/broken-paths.ts";
import type { CheckResult, CheckState } from "./check.ts";

/** Has results only for faults. `own`: the names of this host's services. Other checks name coordinators that don't answer. */
export async function checkPaths(
  endpoints: readonly string[],
  own: readonly string[],
  signal: AbortSignal,
): Promise<CheckResult[]> {
  if (endpoints.length === 0) return [];
  try {
    const status = await askStatus(endpoints, signal);
    return status === undefined ? [] : judgePaths(status, own);
  } catch (error) {
    if (error instanceof CallFailed) return [];
    throw error;
  }
}

/** Only a service that this host needs fails the check. The table may be older than a repair of this host's firewall. */
export function judgePaths(status: ControlStatus, own: readonly string[]): CheckResult[] {
  const paths = unexplainedPaths(status);
  const isOwn = ({ from, fault }: BrokenPath): boolean =>
    fault !== "no-udp" && own.map(hostNameOf).includes(hostNameOf(from));
  const resultsOf = (state: CheckState, some: readonly BrokenPath[]): CheckResult[] =>
    pathSentences(some).map(({ text, next }) => ({ name: "paths", state, found: text, next }));
  return [
    ...resultsOf("failed", paths.filter(isOwn)),
    ...resultsOf(
      "limited",
      paths.filter((path) => !isOwn(path)),
    ),
  ];
}
