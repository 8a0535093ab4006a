/** Members that joined a cluster with one coordinator go on when that coordinator is gone. */
import { chmodSync, copyFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { parseDocument } from "yaml";
import { tryCommand } from "../../../services/lab/command.ts";
import { repositoryRoot } from "../../check/files.ts";
import { MainThreadTrace } from "../../support/main-thread-trace.ts";
import { natsServerInstalled } from "../../support/nats-server.ts";
import { TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const patiently = { timeout: waitMs, interval: 200 };

describe.skipIf(process.getuid?.() !== 0 || !natsServerInstalled)(
  "members that know only the first coordinator",
  () => {
    let cluster: TypedCluster;
    let person: string;
    let readOnly: string;
    const coordinatorOf = (host: string): string => `${cluster.address(host)}:7400`;
    const saved = (identity: string): Record<string, string[]> =>
      existsSync(`${identity}.endpoints`) ? JSON.parse(readFileSync(`${identity}.endpoints`, "utf8")) : {};
    const as = (identity: string) => ({ env: { BATON_IDENTITY: identity } });
    const inside = (host: string, ...words: readonly string[]) => {
      const [program, ...prefix] = cluster.inside(host);
      return tryCommand(program, [...prefix, ...words], { timeoutMs: waitMs });
    };
    const readiness = async (host: string, port: number): Promise<string> =>
      (await inside(host, "curl", "-s", "-w", "%{http_code}", `127.0.0.1:${port}/readyz`)).stdout;
    const expectNodesConnected = async (): Promise<void> => {
      for (const nodes of ["instances", "gateways"])
        await expect.poll(() => cluster.eventually("c2", [nodes]), patiently).toMatchObject([{ connected: true }]);
    };

    beforeAll(async () => {
      cluster = await TypedCluster.create({ name: "baton-t-learn", controlHosts: 2, instances: 1 });
      await cluster.init("c1");
      person = join(cluster.directory, "ann.json");
      readOnly = join(cluster.directory, "read-only.json");
      const added = await cluster.eventually<object>("c1", ["users", "add", "ann", "--role", "view"]);
      writeFileSync(person, JSON.stringify(added), { mode: 0o600 });
      await cluster.add("c1", "vm-a", "agent");
      await cluster.add("c1", "gw1", "gateway");
    }, 4 * waitMs);

    afterAll(() => cluster?.[Symbol.asyncDispose]());

    it("learn a further one within moments, and save it off the main thread (B14)", async () => {
      const configured = parseDocument(readFileSync(cluster.at("vm-a", "agent.yaml"), "utf8")).toJS();
      expect(configured.coordinators).toEqual([coordinatorOf("c1")]);
      await expect.poll(() => readiness("vm-a", 9466), patiently).toMatch(/200$/);
      await expect.poll(() => cluster.log("gw1", "gateway"), patiently).toContain('"msg":"started"');
      await using gateway = await MainThreadTrace.attach(cluster.process("gw1", "gateway").pid);
      await cluster.add("c1", "c2", "coordinator");
      await expect.poll(() => cluster.log("c1", "coordinator"), patiently).toMatch(/"member":"c2".*"joined"/);
      for (const identity of [
        cluster.at("vm-a", "state/identity/agent.json"),
        cluster.at("gw1", "state/identity/gateway.json"),
      ])
        await expect.poll(() => saved(identity)["coordinators"], { timeout: 5_000 }).toContain(coordinatorOf("c2"));
      expect(gateway.callsIn(cluster.at("gw1", "state"))).toEqual([]);
    });

    it("a person's command saves the servers, and leaves a read-only identity alone", async () => {
      copyFileSync(person, readOnly);
      chmodSync(readOnly, 0o400);
      const before = readFileSync(readOnly, "utf8");
      const natsAfterCommand = () => cluster.done("vm-a", ["addresses"], as(person)).then(() => saved(person)["nats"]);
      await expect.poll(natsAfterCommand, patiently).toEqual([`${cluster.address("c1")}:4222`]);
      expect(JSON.parse(readFileSync(person, "utf8")).coordinators).toEqual(["c1", "c2"].map(coordinatorOf));
      expect(await cluster.run("vm-a", ["addresses"], as(readOnly))).toMatchObject({ code: 0, stderr: "" });
      expect([readFileSync(readOnly, "utf8"), saved(readOnly)]).toEqual([before, {}]);
    });

    it("the libraries need only the identity", async () => {
      const script = join(repositoryRoot, "test/system/secure/identity-only.script.ts");
      const result = await inside("vm-a", process.execPath, script, readOnly);
      expect(result).toMatchObject({ code: 0, stdout: "vm-a\nbaton.audit\n" });
    });

    it("nodes and people go on when the first coordinator is gone, also after a restart", async () => {
      // NATS stays on c1, and the coordinator's port drops all packets.
      const rules =
        "add table ip gone; add chain ip gone in { type filter hook input priority 0; }; add rule ip gone in tcp dport 7400 drop";
      expect(await inside("c1", "nft", rules)).toMatchObject({ code: 0 });
      await cluster.kill("c1", "coordinator");
      await expectNodesConnected();
      await cluster.done("vm-a", ["instances"], as(person));
      const coordinators = async () => {
        await cluster.done("vm-a", ["addresses"], as(person));
        return saved(person)["coordinators"];
      };
      await expect.poll(coordinators, patiently).toEqual(["c2", "c1"].map(coordinatorOf));
      await Promise.all([cluster.restart("vm-a", "agent"), cluster.restart("gw1", "gateway")]);
      await expect.poll(() => readiness("vm-a", 9466), patiently).toMatch(/200$/);
      await expectNodesConnected();
    });

    it("a revoked agent says so at /readyz", async () => {
      await cluster.done("c2", ["nodes", "revoke", "vm-a"]);
      await expect
        .poll(() => readiness("vm-a", 9466), patiently)
        .toMatch(/certificate of vm-a is revoked.*baton nodes add/);
    });
  },
);
