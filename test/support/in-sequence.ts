/** For a suite in which each test continues from the one before. */
import { beforeEach } from "vitest";

/**
 * Skips the tests after the first failure, because each of them would only wait for its time limit.
 * `explain` returns what to print at that failure, such as the logs of a lab.
 */
export function endAtFirstFailure(explain: () => string): void {
  let hasFailed = false;
  beforeEach(({ skip, onTestFailed }) => {
    skip(hasFailed, "an earlier test of this file has failed");
    onTestFailed(() => {
      hasFailed = true;
      console.log(explain());
    });
  });
}
