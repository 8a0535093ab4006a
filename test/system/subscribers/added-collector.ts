/** Adds a log collector to a running cluster, as docs/operations/logs.md says. */
import { join } from "node:path";
import { expect } from "vitest";
import type { ClientSettings } from "../../../services/cli/members/key-files.ts";
import { tryCommand } from "../../../services/lab/command.ts";
import { type TypedCluster, waitMs } from "../secure/typed-cluster.ts";

/** Waits until a NATS client on gw1 reads with the printed settings. Returns the identity's file. */
export async function addWorkingCollector(cluster: TypedCluster, name: string): Promise<string> {
  const args = ["users", "add", name, "--role", "collect", "--export", cluster.at(`${name}-keys`)];
  const {
    identity = "",
    natsServers = "",
    ca = "",
    natsSeed = "",
  } = await cluster.eventually<ClientSettings>("c1", args);
  const [program, ...prefix] = cluster.inside("gw1");
  const client = [
    ...prefix,
    process.execPath,
    join(import.meta.dirname, "collector.script.ts"),
    natsServers,
    ca,
    natsSeed,
  ];
  await expect
    .poll(() => tryCommand(program, client, { timeoutMs: waitMs }), { timeout: waitMs })
    .toMatchObject({ stdout: expect.stringContaining('"action"'), stderr: "" });
  return identity;
}
