/**
 * Test projects. `unit` runs anywhere, in parallel. `system` and `soak` (tests that take minutes) share one kernel and
 * run one file at a time. `system-pairs` runs two files at a time.
 */
import { defineConfig } from "vitest/config";

const nodeMajor = 24;
if (Number(process.versions.node.split(".")[0]) < nodeMajor)
  throw new Error(
    `the tests need Node.js ${nodeMajor} or newer, and this is ${process.version}: run  npm test , or start it with  bin/node node_modules/vitest/vitest.mjs`,
  );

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
 * System tests that measure neither traffic nor time. They mostly wait, for processes to start or for timeouts, so two
 * files can run at once. A test that measures does not belong here.
 */
const unmeasured = [
  "authority",
  "authority-rotation",
  "backup",
  "bad-config",
  "bad-nodes",
  "bad-orders",
  "bad-store",
  "bad-surroundings",
  "boot",
  "bus-contract",
  "channel-ports",
  "console",
  "control-hosts",
  "control-plane",
  "coordinator",
  "documented-commands",
  "learned-endpoints",
  "nats-servers",
  "status",
  "documented-subscriber",
  "edge-two-machines",
  "events",
  "failover",
  "floating-cluster",
  "floating-commands",
  "floating-fast-path",
  "floating-keepalived",
  "floating-liveness",
  "host-conditions",
  "kv-contract",
  "lab",
  "lab-pair",
  "malformed",
  "nats-access",
  "nats-accounts",
  "nats-faults",
  "nats-versions",
  "operations",
  "packet-decisions",
  "packet-hosts",
  "packet-ports",
  "package",
  "power-cut",
  "refusals",
  "remap-abort",
  "remap-affinity",
  "remap-combined",
  "remap-gradual",
  "remap-links",
  "remap-ports",
  "remap-stall",
  "remap-steer",
  "remap-translated",
  "saved-rules",
  "secure-cluster",
  "standard-clients",
  "shard-loss",
  "store-keys",
  "stream-snapshot",
  "tracking-on-demand",
].map((name) => `test/system/${name}.test.ts`);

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
const longTimeouts = { testTimeout: 60_000, hookTimeout: 60_000 };

/** Longer than a lab may take to start. A lab that gives up by itself names the service, and removes its processes. */
const labTimeouts = { testTimeout: 300_000, hookTimeout: 300_000 };

/** These tests share one kernel, so their files run one after another. */
const shared = { fileParallelism: false, ...labTimeouts };

/** These tests share the Docker engine that test/containers/engine/run starts. */
const inContainers = { fileParallelism: false, testTimeout: 300_000, hookTimeout: 300_000 };

export default defineConfig(({ mode }) => ({
  test: {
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
      {
        test: {
          name: "system",
          include: ["test/system/**/*.test.ts"],
          exclude: [...long, ...unmeasured],
          ...shared,
        },
      },
      {
        test: {
          name: "system-pairs",
          include: unmeasured,
          maxWorkers: 2,
          // Starts after all of `system`, so that the two never run at the same time.
          sequence: { groupOrder: 1 },
          ...labTimeouts,
        },
      },
      { test: { name: "containers", include: ["test/containers/*.test.ts"], ...inContainers } },
      { test: { name: "containers-long", include: ["test/containers/long/*.test.ts"], ...inContainers } },
      {
        test: {
          name: "soak",
          include: long,
          ...shared,
        },
      },
    ],
  },
}));
