/** `baton status` and the listings, in a cluster that loses its NATS server and then its store. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { version } from "../../../src/runtime/version.ts";
import { natsServerInstalled } from "../../support/nats-server.ts";
import { TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const patiently = { timeout: waitMs, interval: 500 };

describe.skipIf(process.getuid?.() !== 0 || !natsServerInstalled)("baton status", () => {
  let cluster: TypedCluster;
  const status = () => cluster.run("c1", ["status"]);
  const atGateway = () => cluster.run("gw1", ["status"], { env: { BATON_DIRECTORY: cluster.at("gw1") } });
  const healthGauge = async (): Promise<string | undefined> => {
    const [program, ...args] = cluster.inside("c1");
    const metrics = await runCommand(program, [...args, "curl", "-sf", "--noproxy", "*", "127.0.0.1:9464/metrics"]);
    return /^baton_health (\d)$/m.exec(metrics)?.[1];
  };
  const printed = (code: number, text: RegExp) => ({ code, stdout: expect.stringMatching(text) });

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-status", instances: 1 });
    await cluster.init("c1");
  }, waitMs);

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  it("calls a new cluster healthy and its store empty", async () => {
    await expect.poll(status, patiently).toMatchObject(printed(0, /The store is empty.*is healthy/s));
    expect(await cluster.run("c1", ["addresses"])).toMatchObject(printed(0, /^The store is empty/));
  });

  it("names the hosts that the cluster depends on and the versions, also for the role view", async () => {
    await Promise.all([cluster.add("c1", "vm-a", "agent"), cluster.add("c1", "gw1", "gateway")]);
    await expect.poll(status, patiently).toMatchObject(printed(0, /gw1 +gateway +up .*vm-a +\S*agent +up /s));
    expect(await cluster.run("c1", ["addresses"])).toMatchObject(printed(0, /^No public addresses/));
    await cluster.eventually("c1", ["addresses", "add", "203.0.113.10", "--instance", "vm-a"]);
    const identity = cluster.at("ann.json");
    const ann = await cluster.done("c1", ["users", "add", "ann", "--role", "view"]);
    writeFileSync(identity, JSON.stringify(ann), { mode: 0o600 });
    expect(await cluster.eventually("vm-a", ["status"], { env: { BATON_IDENTITY: identity } })).toMatchObject({
      health: "healthy",
      addresses: 1,
      history: { since: expect.stringMatching(/Z$/), bytesMax: expect.any(Number) },
      singleFailures: [
        { host: "gw1", stops: "packets" },
        { host: "c1", stops: "remaps", has: expect.arrayContaining(["the only copy of the store"]) },
      ],
      parts: [
        { part: "coordinators", versions: { [version]: ["c1-coordinator"] } },
        { part: "trackers", versions: { [version]: ["c1-tracker"] } },
        { part: "nats", running: 1 },
        { part: "gateways", versions: { [version]: ["gw1"] } },
        { part: "agents", versions: { [version]: ["vm-a"] } },
      ],
    });
    expect(await cluster.run("c1", ["status", "--redundant"])).toMatchObject(printed(1, /baton nodes add/));
    expect(await atGateway()).toMatchObject(printed(0, /is healthy.*Without gw1, all packets stop/s));
    await expect.poll(healthGauge, patiently).toBe("0");
  });

  it("a join keeps its token if the configuration is faulty, and accepts UTF-16 and CR", async () => {
    const file = cluster.at("gw1", "gateway.yaml");
    const text = readFileSync(file, "utf8");
    const { command } = await cluster.done<{ command: string }>("c1", ["nodes", "add", "gw1", "--role", "gateway"]);
    const join = () => cluster.run("gw1", [...command.split(" ").slice(1), "--directory", cluster.at("gw1")]);
    writeFileSync(file, `${text}name: twice\n`);
    expect((await join()).stderr).toMatch(/gateway\.yaml can't be read: line \d+/);
    writeFileSync(file, `\ufeff${text.replaceAll("\n", "\r")}`, "utf16le");
    expect(await join()).toMatchObject({ code: 0 });
    expect(readFileSync(file, "utf8")).toBe(text);
  });

  it("says that NATS is down", async () => {
    await cluster.kill("c1", "nats");
    await expect
      .poll(status, patiently)
      .toMatchObject(printed(4, /no connection to NATS.*is failing.*c1 +control +partly-down/s));
    await expect.poll(healthGauge, patiently).toBe("2");
  });

  it("does not show a lost store as one without addresses", async () => {
    await Promise.all([
      cluster.stop("c1", "coordinator"),
      cluster.stop("vm-a", "agent"),
      cluster.stop("gw1", "gateway"),
    ]);
    expect(await atGateway()).toMatchObject(printed(4, /gateway does not run.*203\.0\.113\.10 +mapped to 10\./s));
    rmSync(cluster.at("c1", "state/nats"), { recursive: true });
    await Promise.all([cluster.restart("c1", "nats"), cluster.restart("c1", "coordinator")]);
    await expect
      .poll(status, patiently)
      .toMatchObject(printed(1, /The store is empty, although \S+ and \S+ have joined/));
    await expect.poll(healthGauge, patiently).toBe("1");
    for (const listing of ["addresses", "remaps", "instances"])
      expect(await cluster.run("c1", [listing])).toMatchObject(printed(0, /^The store is empty/));
    expect(await cluster.run("c1", ["addresses", "--json"])).toMatchObject({ code: 0, stdout: "[]\n" });
  });

  it("checks the floating addresses of a host without a cluster", async () => {
    const typing = { env: { BATON_DIRECTORY: cluster.at("client1") } };
    await cluster.done("client1", ["floating", "add", "198.51.100.100", "--peer", "198.51.100.77"], typing);
    const result = await cluster.run("client1", ["status"], typing);
    expect(result).toMatchObject(
      printed(1, /no host is known to hold.*next: .*is degraded. It has 1 floating address/s),
    );
  });

  it("init keeps those floating addresses, also from a file with UTF-16 and CR", async () => {
    const file = cluster.at("client1", "agent.yaml");
    writeFileSync(file, `\ufeff${readFileSync(file, "utf8").replaceAll("\n", "\r")}`, "utf16le");
    await cluster.done("client1", ["init", "--agent", "--directory", cluster.at("client1")]);
    expect(readFileSync(file, "utf8")).toMatch(/198\.51\.100\.100.*\nidentity: /s);
  });
});
