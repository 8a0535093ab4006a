/** Test projects. The folder of a test decides its project: see "Which tests run when" in test/README.md. */
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";
import { LongFirst } from "./test/run/long-first.ts";

const nodeMajor = 26;
if (Number(process.versions.node.split(".")[0]) < nodeMajor)
  throw new Error(
    `the tests need Node.js ${nodeMajor} or newer, and this is ${process.version}: run  npm test , or start it with  bin/node node_modules/vitest/vitest.mjs`,
  );

/** The system tests that `npm test` runs: one for each part of the design. */
const tour = "test/system/tour";
/** These system tests take little processor time, so three run at once. */
const basic = "test/system/{kernel,basic}";
/** These tests judge steady traffic. Another lab would take the processors from their clients. */
const alone = "test/system/**/alone/*.test.ts";
/** These further tests mostly wait. Without a recorded demand, they run one after another, beside the others. */
const waiting = [
  "test/system/balanced/balanced.test.ts",
  "test/system/cluster/stream-copies.test.ts",
  "test/system/connections/floating-events.test.ts",
  "test/system/floating/floating-{changes,fast-path,handover,history,init,link-changes,moves,sessions,verdict}.test.ts",
  "test/system/history/stream-room.test.ts",
  "test/system/keep-alive/*.test.ts",
  "test/system/peers/peer-faults.test.ts",
  "test/system/subscribers/outage.test.ts",
];
/** These further tests build `dist`, so they run one after another. */
const packages = "test/system/operations/{deb,package}.test.ts";

/** Unit tests that take seconds, because they simulate hours, start processes or wait for real timers. */
const slowUnits = ["test/**/slow/**", "test/simulation/**"];

/** Catches tests that hang, not slow ones: many tests start processes, which takes long on a loaded machine. */
const longTimeouts = { testTimeout: 180_000, hookTimeout: 180_000 };

/** Longer than a lab may take to start. A lab that gives up by itself names the service, and removes its processes. */
const labTimeouts = { testTimeout: 300_000, hookTimeout: 300_000 };

/** Vitest by itself runs so many files at once. Projects with different numbers run one after another. */
function system(
  name: string,
  maxWorkers: number,
  files: { include: string[]; exclude?: string[] },
): TestProjectInlineConfiguration {
  return { test: { name, ...files, maxWorkers, sequence: { groupOrder: maxWorkers }, ...labTimeouts } };
}

/** These tests share the Docker engine that test/containers/engine/run starts. */
const inContainers = { fileParallelism: false, testTimeout: 300_000, hookTimeout: 300_000 };

export default defineConfig(({ mode }) => ({
  test: {
    globalSetup: ["test/run/compiled/setup.ts"],
    sequence: { sequencer: LongFirst },
    // Vitest's default of one second is too short on a busy machine.
    expect: { poll: { timeout: 30_000 } },
    // Node.js runs the TypeScript itself. Vite's runner would make every use of an import a call.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    projects: [
      {
        test: {
          name: "unit",
          include: ["test/unit/**/*.test.ts", "test/property/**/*.test.ts", "test/simulation/**/*.test.ts"],
          // `npm run test:fast` has this mode.
          exclude: mode === "fast" ? slowUnits : [],
          setupFiles: ["test/support/property-seed.ts"],
          // By default, vitest leaves one processor idle, which is half of a machine with two.
          maxWorkers: "100%",
          // No unit test changes its process or a shared module. With isolation, imports would take half of the run
          // time.
          isolate: false,
          ...longTimeouts,
        },
      },
      system("system-tour", 2, { include: [`${tour}/*.test.ts`] }),
      system("system-tour-traffic", 1, { include: [`${tour}/alone/*.test.ts`] }),
      system("system", 3, { include: [`${basic}/**/*.test.ts`], exclude: [alone] }),
      system("system-traffic", 1, { include: [`${basic}/**/alone/*.test.ts`] }),
      system("system-further", 2, {
        include: ["test/system/**/*.test.ts"],
        exclude: [`${tour}/**`, `${basic}/**`, alone, packages, ...waiting],
      }),
      system("system-further-waiting", 1, { include: waiting }),
      system("system-further-packages", 1, { include: [packages] }),
      system("system-further-traffic", 1, { include: [alone], exclude: [`${tour}/**`, `${basic}/**`] }),
      { test: { name: "containers-tour", include: ["test/containers/tour/*.test.ts"], ...inContainers } },
      { test: { name: "containers", include: ["test/containers/*.test.ts"], ...inContainers } },
      { test: { name: "containers-long", include: ["test/containers/long/*.test.ts"], ...inContainers } },
      system("soak", 1, { include: ["test/soak/**/*.test.ts"] }),
    ],
  },
}));
