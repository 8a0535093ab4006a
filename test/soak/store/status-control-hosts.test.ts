/** A cluster grows to three control hosts and loses the first: what `baton status` says, and what the members have learnt. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, it } from "vitest";
import { newNatsServer } from "../../support/nats-server.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

const patiently = { timeout: 2 * waitMs, interval: 1_000 };

it.skipIf(process.getuid?.() !== 0 || !newNatsServer)(
  "members that joined one control host go on without it after a restart, and baton status follows",
  async () => {
    await using cluster = await TypedCluster.create({ name: "baton-t-status3", controlHosts: 3, instances: 1 });
    await cluster.init("c1");
    await Promise.all([cluster.add("c1", "vm-a", "agent"), cluster.add("c1", "gw1", "gateway")]);
    const identity = cluster.at("ann.json");
    const ann = await cluster.done("c1", ["users", "add", "ann", "--role", "view"]);
    writeFileSync(identity, JSON.stringify(ann), { mode: 0o600 });
    const typing = { env: { BATON_IDENTITY: identity } };
    const summary = async (): Promise<string> => {
      const {
        health,
        findings,
        singleFailures = [],
      } = JSON.parse((await cluster.run("vm-a", ["status", "--json"], typing)).stdout);
      const hosts = singleFailures.map(({ host }: { host: string }) => host).toSorted();
      return [health, ...findings.map(({ id }: { id: string }) => id), "/", ...hosts].join(" ");
    };

    await cluster.add("c1", "c2", "control");
    await expect.poll(summary, patiently).toBe("healthy / c1 gw1");
    await cluster.add("c1", "c3", "control");
    await expect.poll(summary, patiently).toBe("healthy / gw1");

    await cluster.destroy("c1");
    const services = [
      ["vm-a", "agent"],
      ["gw1", "gateway"],
      ["c2", "coordinator"],
      ["c2", "tracker"],
      ["c3", "coordinator"],
    ] as const;
    await Promise.all(services.map(([host, service]) => cluster.restart(host, service)));
    await expect.poll(summary, patiently).toMatch(/^degraded services-down store-copies (shard-copies )?\/ c2 c3 gw1$/);
    // The summary is the same while a restarted coordinator is still missing.
    await expect
      .poll(async () => (await cluster.run("vm-a", ["status"], typing)).stdout, patiently)
      .toContain("On c1, the coordinator, tracker and NATS server do not answer");
    const saved = JSON.parse(readFileSync(cluster.at("vm-a", "state/identity/agent.json.endpoints"), "utf8"));
    expect(saved.nats.toSorted()).toEqual(["c1", "c2", "c3"].map((host) => `${cluster.address(host)}:4222`));

    await cluster.eventually("c2", ["nodes", "remove", "c1"]);
    await expect.poll(summary, patiently).toMatch(/^healthy \/ c[23] gw1$/);
  },
  10 * waitMs,
);
