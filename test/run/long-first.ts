/** Vitest starts the largest files first in a new clone. A small file that takes minutes would then run alone at the end. */
import { BaseSequencer, type TestSpecification } from "vitest/node";

const smallAndLong = [
  "test/simulation/control-plane/control-plane.test.ts",
  "test/simulation/incidents/incidents.test.ts",
  "test/system/basic/connection-log.test.ts",
  "test/system/basic/floating-keepalived.test.ts",
  "test/system/basic/floating-liveness.test.ts",
  "test/system/operations/upgrade.test.ts",
  "test/system/reach/reach.test.ts",
  "test/system/troubles/troubles.test.ts",
];

export class LongFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) => (smallAndLong.some((path) => moduleId.endsWith(path)) ? 0 : 1);
    const projects = Map.groupBy(await super.sort(files), ({ project }) => project);
    return [...projects.values()].flatMap((each) => each.toSorted((one, other) => rank(one) - rank(other)));
  }
}
