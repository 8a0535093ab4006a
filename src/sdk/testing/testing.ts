/** What the npm package exports as `baton/testing`. It needs the package `testcontainers`. */

// biome-ignore lint/performance/noBarrelFile: an entry point of the package
export { BatonCluster } from "./baton-cluster.ts";
export type {
  Application,
  ExecResult,
  ForwardedPort,
  ForwardOptions,
  Host,
  Machine,
  Partition,
  RemapOptions,
  StartedBatonCluster,
} from "./types.ts";
