/** Prints the reason of a failure at once. Vitest's own reporter prints it when all files have ended. */
import type { Reporter, TestCase, TestModule, TestSuite } from "vitest/node";
import { recentPressure } from "./demand/pressure.ts";

// biome-ignore lint/style/noDefaultExport: vitest loads the default export
export default class FailureReporter implements Reporter {
  onTestCaseResult(test: TestCase): void {
    print(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors ?? []);
  }

  onTestSuiteResult(suite: TestSuite): void {
    print(`${suite.module.relativeModuleId} > ${suite.fullName}`, suite.errors());
  }

  onTestModuleEnd(module: TestModule): void {
    print(module.relativeModuleId, module.errors());
  }
}

interface Failure {
  readonly message: string;
  readonly diff?: unknown;
  readonly stack?: string | undefined;
}

function print(name: string, errors: readonly Failure[]): void {
  for (const { message, diff, stack } of errors) {
    const ownFrames = stack?.match(/^ +at (?!.*node_modules).*\/.*/gm) ?? [];
    const lines = [`FAILED (${recentPressure()}) ${name}`, message, ...(diff ? [diff] : []), ...ownFrames];
    process.stdout.write(`${lines.join("\n")}\n\n`);
  }
}
