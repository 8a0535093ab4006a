/** Prints the reason of a failure at once. Vitest's own reporter prints it when all files have ended. */
import type { Reporter, TestCase, TestModule, TestSuite } from "vitest/node";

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

function print(name: string, errors: readonly { readonly message: string; readonly diff?: unknown }[]): void {
  for (const { message, diff } of errors) process.stdout.write(`FAILED ${name}\n${message}\n${diff ?? ""}\n`);
}
