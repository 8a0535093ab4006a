/** Starts one worker with `runner.ts`, which takes over before vitest loads the included file. */
import { defineConfig } from "vitest/config";

// biome-ignore lint/style/noDefaultExport: vitest loads the default export
export default defineConfig({
  test: {
    include: ["test/mutation/trial.ts"],
    runner: "test/mutation/runner.ts",
    experimental: { viteModuleRunner: false, nodeLoader: false },
    execArgv: ["--no-warnings"],
    update: "none",
    // These limits would count the time in which other programs have the processors.
    testTimeout: 0,
    hookTimeout: 0,
  },
});
