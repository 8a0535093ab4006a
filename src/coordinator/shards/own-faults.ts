/** Finds the broken paths that say nothing about a tracker, because the member that reports them is at fault. */
import {
  type BrokenPath,
  hostAndPort,
  pathToTracker,
  type ReachMember,
  type ReachTable,
} from "../../core/reach/table.ts";

/**
 * Leaves out the paths for which the reporter is to blame: it reaches no tracker on the other hosts, of which there are several,
 * while a member on a third host reaches the tracker in question.
 */
export function withoutOwnFaults(table: ReachTable): ReachTable {
  const { paths, members } = table;
  if (paths.length === 0) return table;
  const hosts = new Map(members.map(({ name, gossip }) => [name, hostAndPort(gossip).host]));
  const misses = (from: string, tracker: string): boolean => pathToTracker(table, from, tracker) !== undefined;
  const reachesNobody = ({ name: from }: ReachMember): boolean => {
    const others = members.filter(
      ({ name, roles }) => roles.includes("tracker") && hosts.get(name) !== hosts.get(from),
    );
    return others.length > 1 && others.every(({ name }) => misses(from, name));
  };
  const isolated = new Set(members.filter(reachesNobody).map(({ name }) => name));
  const isDisputed = ({ from, to }: BrokenPath): boolean =>
    members.some(
      ({ name, unreached }) =>
        unreached !== undefined && ![hosts.get(from), hosts.get(to)].includes(hosts.get(name)) && !misses(name, to),
    );
  const isOwnFault = (path: BrokenPath): boolean =>
    path.service === "tracker" && isolated.has(path.from) && isDisputed(path);
  return { members, paths: paths.filter((path) => !isOwnFault(path)) };
}
