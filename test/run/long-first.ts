/**
 * Vitest starts the largest files first in a new clone. A small file that takes minutes would then run alone at the end.
 * The slow unit tests come after the quick ones, so that most failures show early.
 */
import { BaseSequencer, type TestSpecification } from "vitest/node";

export const smallAndLong: readonly string[] = [
  "test/simulation/control-plane/control-plane.test.ts",
  "test/simulation/incidents/incidents.test.ts",
  "test/system/basic/floating-keepalived.test.ts",
  "test/system/basic/floating-liveness.test.ts",
  "test/system/edges/edges.test.ts",
  "test/system/floating/comparison.test.ts",
  "test/system/keep-alive/rolling-upgrade.test.ts",
  "test/system/maintenance/reboots.test.ts",
  "test/system/operations/backup.test.ts",
  "test/system/operations/upgrade.test.ts",
  "test/system/reach/reach.test.ts",
  "test/system/socket-truth/socket-truth.test.ts",
  "test/system/tour/connection-log.test.ts",
  "test/system/tour/hosting.test.ts",
  "test/system/troubles/troubles.test.ts",
  "test/system/unfit/drains.test.ts",
  "test/system/unfit/unfit-targets.test.ts",
  "test/unit/cli/slow/baton.test.ts",
  "test/unit/coordinator/slow/power-cut.test.ts",
];

export class LongFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) =>
      (moduleId.includes("/slow/") ? 2 : 0) + (smallAndLong.some((path) => moduleId.endsWith(path)) ? 0 : 1);
    const projects = Map.groupBy(await super.sort(files), ({ project }) => project);
    return [...projects.values()].flatMap((each) => each.toSorted((one, other) => rank(one) - rank(other)));
  }
}
