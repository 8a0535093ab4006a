/** Addresses move while the disks of both instances complete no write. */
import { spawn } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { agentStateFile } from "../../../src/agent/config.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import { readStateFile } from "../../../src/runtime/state-file.ts";
import { MainThreadTrace } from "../../support/main-thread-trace.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasLoopDevices } from "../power/disk.ts";
import { faketimeLibrary } from "./host-clock.ts";
import { address, instances, patiently, Site } from "./site.ts";

const checkedPort = 7999;
const added = "10.77.0.110";
const often = { ...patiently, interval: 200 };
const services = [["c1", "coordinator"], ["c1", "tracker"], ...instances.map((host) => [host, "agent"])] as const;

describe.skipIf(!(newNatsServer && hasLoopDevices && faketimeLibrary))("running services", { timeout: 400_000 }, () => {
  let site: Site;
  beforeAll(async () => {
    site = await Site.start(1);
  }, 300_000);
  afterAll(() => site?.[Symbol.asyncDispose](), 120_000);

  function listen(host: string): Disposable {
    const [program, ...words] = site.cluster.inside(host);
    const script = `net.createServer((socket) => socket.on("error", () => {}).end()).listen(${checkedPort})`;
    const server = spawn(program, [...words, process.execPath, "--eval", script], { stdio: "ignore" });
    return { [Symbol.dispose]: () => void server.kill() };
  }

  async function savedAddresses(host: string): Promise<readonly string[]> {
    const file = agentStateFile({ stateDirectory: site.cluster.at(host, "state/agent") });
    const saved = await readStateFile(file, desiredStateCodec("agent"));
    return saved.kind === "found" ? saved.value.state.addresses.map(({ address }) => address) : [];
  }

  it("remap and fail over on stalled disks, and no main thread touches a state directory (B14)", async () => {
    const { cluster } = site;
    using _standbyServer = listen("vm-a");
    using holderServer = listen("vm-b");
    await using tracing = new AsyncDisposableStack();
    const traces = [];
    for (const [host = "", service = ""] of services)
      traces.push({
        host,
        service,
        trace: tracing.use(await MainThreadTrace.attach(cluster.process(host, service).pid)),
      });
    await cluster.eventually("c1", ["addresses", "set", address, "--check", `tcp:${checkedPort}`]);
    await site.settled();
    await cluster.connect("old", address);

    {
      await using stalls = new AsyncDisposableStack();
      for (const host of instances) {
        await site.machine(host).disk.stall();
        stalls.defer(() => site.machine(host).disk.thaw());
      }
      await cluster.done("c1", ["remap", address, "--to", "vm-b", "--yes", "--linger", "200ms", "--wait", "draining"]);
      await cluster.expectAlive("old", "vm-a");
      await cluster.connect("moved", address);
      await cluster.expectAlive("moved", "vm-b");
      await cluster.client.reset("old");
      await expect.poll(async () => (await site.status("c1")).openRemaps, often).toBe(0);
      // The leader knows of both stalls before the failover.
      await expect
        .poll(async () => JSON.stringify((await site.status("c1")).findings), patiently)
        .toMatch(/vm-a: [^"]*the disk does not answer[^"]*vm-b has troubles too/);

      holderServer[Symbol.dispose]();
      // The target has the address before the network sends the clients there.
      await expect
        .poll(() => cluster.done("c1", ["remaps"]), often)
        .toContainEqual(expect.objectContaining({ source: "vm-b", target: "vm-a", phase: "draining" }));
      await cluster.connect("failed over", address);
      await cluster.expectAlive("failed over", "vm-a");
      await cluster.expectAlive("moved", "vm-b");
      await cluster.eventually("c1", ["addresses", "add", added, "--instance", "vm-b", "--edge", "lan"]);
      expect(await savedAddresses("vm-b")).not.toContain(added);
    }

    await expect.poll(() => savedAddresses("vm-b"), often).toContain(added);
    // The coordinator writes its records and the users of NATS.
    await cluster.done("c1", ["users", "add", "alice"]);
    for (const { host, service, trace } of traces)
      expect.soft(trace.callsIn(cluster.at(host, "state")).join("\n"), `the ${service} of ${host}`).toBe("");
  });
});
