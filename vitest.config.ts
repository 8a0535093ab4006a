/**
 * Test projects. `npm test` runs `unit`, `containers`, `system` and `system-traffic`. `npm run soak` runs the others.
 */
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";

const nodeMajor = 24;
if (Number(process.versions.node.split(".")[0]) < nodeMajor)
  throw new Error(
    `the tests need Node.js ${nodeMajor} or newer, and this is ${process.version}: run  npm test , or start it with  bin/node node_modules/vitest/vitest.mjs`,
  );

const systemFiles = (names: readonly string[]): string[] => names.map((name) => `test/system/${name}.test.ts`);

/**
 * Tests that take minutes each: failures in every phase, runs with 100,000 flows, tracker clusters that grow, are
 * partitioned or overloaded, a tracker beside an agent, gossip with single rules removed, and millions of malformed
 * datagrams. Also those that mostly wait for timeouts. `npm run soak` runs them.
 */
const long = [
  "test/system/away.test.ts",
  "test/system/many-flows*.test.ts",
  "test/system/hosting.test.ts",
  "test/system/floating-moves.test.ts",
  "test/system/floating-routed.test.ts",
  "test/system/flow-events.test.ts",
  "test/system/new-leader.test.ts",
  "test/system/removals.test.ts",
  "test/system/gossip-members.test.ts",
  "test/system/hosting-offline.test.ts",
  "test/system/remap-auto.test.ts",
  "test/system/remap-buckets.test.ts",
  "test/system/remap-direct-drain.test.ts",
  "test/system/remap-lookups.test.ts",
  "test/system/remap-lost.test.ts",
  "test/system/remap-policies.test.ts",
  "test/system/remap-reuse-back.test.ts",
  "test/system/shard-moves.test.ts",
  "test/system/tracker-placement.test.ts",
  "test/soak/*.test.ts",
];

/**
 * System tests that the soak's part `system` runs. They show options, faults and commands whose decisions the unit tests and the
 * simulation cover, or they need minutes of processor time.
 */
const further = systemFiles([
  "backup",
  "bad-nodes",
  "bad-store",
  "boot",
  "buckets",
  "channel-ports",
  "console",
  "control-hosts",
  "control-plane",
  "coordinator",
  "documented-commands",
  "failover",
  "floating-cluster",
  "floating-commands",
  "floating-fast-path",
  "floating-keepalived",
  "flush",
  "gossip-sigstop",
  "host-conditions",
  "lab",
  "lab-pair",
  "learned-endpoints",
  "operations",
  "package",
  "power-cut",
  "refusals",
  "remap-abort",
  "remap-affinity",
  "remap-back",
  "remap-combined",
  "remap-crash",
  "remap-direct",
  "remap-drain",
  "remap-gradual",
  "remap-hosts",
  "remap-links",
  "remap-load",
  "remap-order",
  "remap-ports",
  "remap-reuse",
  "remap-stall",
  "remap-steer",
  "remap-translated",
  "remap-unknown",
  "remap-vxlan",
  "scale",
  "secure-cluster",
  "shard-loss",
  "status",
  "tracker-crash",
  "tracking-on-demand",
]);

/** System tests that judge steady traffic. Another lab would take the processors from their clients, so they run alone. */
const withTraffic = systemFiles([
  "buckets",
  "fast-path",
  "flush",
  "gateway",
  "gossip-sigstop",
  "remap-back",
  "remap-crash",
  "remap-direct",
  "remap-drain",
  "remap-handshakes",
  "remap-hosts",
  "remap-ipv6",
  "remap-live",
  "remap-load",
  "remap-order",
  "remap-reuse",
  "remap-udp",
  "remap-unknown",
  "remap-vxlan",
  "scale",
  "tracker-crash",
]);

/** Unit tests that take seconds, because they simulate hours, start processes or wait for real timers. */
const slowUnits = [
  "property/gossip-datagrams",
  "property/placement",
  "simulation/**/*",
  "unit/agent/tracker-keeper",
  "unit/bus/flow-publisher",
  "unit/check/breaking",
  "unit/cli/baton",
  "unit/cli/doctor",
  "unit/cli/evacuate-command",
  "unit/console/server",
  "unit/coordinator/evacuations",
  "unit/coordinator/failovers",
  "unit/coordinator/gradual",
  "unit/coordinator/power-cut",
  "unit/cli/unknown-outcomes",
  "unit/cluster/events",
  "unit/cluster/membership",
  "unit/cluster/seeds",
  "unit/rpc/failover",
  "unit/rpc/tracker-directory",
  "unit/rpc/tracker-service",
  "unit/tracker/replica",
  "unit/tracker/store-keeper",
  "unit/tracker/tracker",
  "unit/traffic/client-server",
].map((name) => `test/${name}.test.ts`);

/** Catches tests that hang, not slow ones: many tests start processes, which takes long on a loaded machine. */
const longTimeouts = { testTimeout: 180_000, hookTimeout: 180_000 };

/** Longer than a lab may take to start. A lab that gives up by itself names the service, and removes its processes. */
const labTimeouts = { testTimeout: 300_000, hookTimeout: 300_000 };

/** Runs so many files at once. Projects with different numbers run one after another. */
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
      system("system", 3, { include: ["test/system/**/*.test.ts"], exclude: [...long, ...further, ...withTraffic] }),
      system("system-traffic", 1, { include: withTraffic, exclude: further }),
      system("system-further", 2, { include: further, exclude: withTraffic }),
      system("system-further-traffic", 1, { include: further.filter((path) => withTraffic.includes(path)) }),
      { test: { name: "containers", include: ["test/containers/*.test.ts"], ...inContainers } },
      { test: { name: "containers-long", include: ["test/containers/long/*.test.ts"], ...inContainers } },
      system("soak", 1, { include: long }),
    ],
  },
}));
