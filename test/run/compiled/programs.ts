/** The programs that tests start from compiled code, and where that code is. */

/** Paths in the repository. Processes and threads begin with these files. */
export const programs: readonly string[] = [
  "services/cli/main.ts",
  "services/lab/main.ts",
  "services/lab/traffic/client.ts",
  "services/lab/traffic/server.ts",
  "services/tracker/hosted-main.ts",
  "src/coordinator/election/lease-worker.ts",
  "src/host/kernel/conntrack/listing-main.ts",
  "test/comparison/server.script.ts",
  "test/system/gossip-member.ts",
  "test/system/secure/store.script.ts",
  "test/system/tracker.process.ts",
];

export const compiledDirectory = "node_modules/.cache/baton-tests";

export function compiledPath(program: string): string {
  return `${compiledDirectory}/${program.replace(/\.ts$/, ".mjs")}`;
}
