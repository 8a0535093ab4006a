/** One cluster of `baton/testing`. The tests build on each other: the address moves to vm-b, and back. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { get } from "node:http";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { GenericContainer, type StartedTestContainer, Wait } from "testcontainers";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { BatonClient } from "../../../src/sdk/client/client.ts";
import { BatonEvents } from "../../../src/sdk/events/events.ts";
import { BatonCluster, type StartedBatonCluster } from "../../../src/sdk/testing/testing.ts";
import { docker, image, leftovers, usersOf } from "../docker.ts";
import { address, connectionsPerGroup, patient, Traffic } from "../traffic.ts";

const nodeWith = (script: string): GenericContainer =>
  new GenericContainer(image).withEntrypoint(["node", "-e", script]);

describe("a cluster in containers", () => {
  let cluster: StartedBatonCluster;
  let traffic: Traffic;
  let remapId: string;
  let guests: readonly StartedTestContainer[] = [];
  const whoAnswers = async (): Promise<string> =>
    (await cluster.getOutsideHost().exec(`curl -sS --max-time 5 ${address}:8080/whoami`)).output.trim();

  beforeAll(async () => {
    cluster = await new BatonCluster(image)
      .withTrackers(2)
      .withCoordinators(2)
      .withAddress(address, "vm-a")
      .withDemoApplication()
      .start();
    traffic = new Traffic(cluster);
    // These containers still run when the cluster stops.
    const idle = () =>
      new GenericContainer(image).withEntrypoint(["sleep", "infinity"]).withWaitStrategy(Wait.forAll([]));
    const modes = [cluster.getInstance("vm-b").getNetworkMode(), cluster.getFabricName()];
    guests = await Promise.all(modes.map((mode) => idle().withNetworkMode(mode).start()));
  });

  afterAll(async () => {
    await traffic?.[Symbol.asyncDispose]();
    await cluster?.stop();
    const running = await docker("ps", "--quiet", "--no-trunc");
    for (const guest of guests) await guest.stop();
    expect(running, "only the guest in the fabric").toBe(guests[1]?.getId() ?? "");
    expect(await leftovers()).toEqual([]);
  });

  it("answers at the public address as soon as it has started", async () => {
    expect(await whoAnswers()).toBe("vm-a");
  });

  it("runs only agents and gateways as root", async () => {
    for (const machine of cluster.getMachines()) {
      const user = machine.service === "agent" || machine.service === "gateway" ? "0" : "7400";
      expect(await usersOf(machine.getServiceId(), ["node", "nats-server"]), machine.name).toEqual([user]);
    }
  });

  it("refuses clients and subscribers without an identity", async () => {
    using plain = new BatonClient(cluster.getEndpoint());
    await expect(plain.listAddresses()).rejects.toThrow(/TLS|certificate/);
    const { stdout } = await cluster.getMachine("nats-1").exec("curl -s 127.0.0.1:9464/varz");
    expect(JSON.parse(stdout)).toMatchObject({ auth_required: true, tls_required: true });
  });

  it("lets a person subscribe who was added after the start", async () => {
    const coordinator = cluster.getMachine("coordinator-1").getServiceId();
    const printed = await docker("exec", coordinator, "baton", "users", "add", "alice", "--role", "view", "--json");
    const identity = join(dirname(cluster.getIdentityFile()), "alice.json");
    writeFileSync(identity, printed, { mode: 0o600 });
    await using events = await vi.waitFor(() => BatonEvents.connect(cluster.getNatsUrl(), { identity }), patient);
    for await (const { message } of events.audit({ from: "all", signal: AbortSignal.timeout(patient.timeout) }))
      if (JSON.stringify(message).includes("alice")) return;
    expect.unreachable("the subscription ended");
  });

  it("runs another container on an instance", async () => {
    const serve = "http.createServer((_, response) => response.end('guest')).listen(80, () => console.log('ready'))";
    await using _guest = await new GenericContainer(image)
      .withEntrypoint(["node", "-e", serve])
      .withNetworkMode(cluster.getInstance("vm-a").getNetworkMode())
      .withWaitStrategy(Wait.forLogMessage("ready"))
      .start();
    expect(await cluster.getOutsideHost().exec(["curl", "-sS", address])).toMatchObject({ output: "guest" });
  });

  it("runs an application on each instance, which the test reaches directly and at the public address", async () => {
    const started = await cluster.runOnInstances(({ name }) =>
      nodeWith(`http.createServer((_, response) => response.end("${name}")).listen(81, "anywhere")`)
        .withExtraHosts([{ host: "anywhere", ipAddress: "0.0.0.0" }])
        .withExposedPorts(81)
        .withWaitStrategy(Wait.forHttp("/", 81)),
    );
    const ask = async (port = 0) =>
      await text((await once(get({ host: "127.0.0.1", port, agent: false }), "response"))[0]);
    expect(await ask(started["vm-b"]?.getMappedPort(81))).toBe("vm-b");
    expect(await ask((await cluster.forwardPort(address, 81)).port)).toBe("vm-a");
  });

  it("says why an application does not start, or a port can't be forwarded", async () => {
    const failing = () => nodeWith("console.error('no database'); process.exit(3)").withExposedPorts(82);
    await expect(cluster.runOnInstances(() => failing().withWaitStrategy(Wait.forLogMessage("ready")))).rejects.toThrow(
      /^the application on vm-a is not ready: .*last lines:\nno database\n$/,
    );
    const shared = failing();
    await expect(cluster.runOnInstances(() => shared)).rejects.toThrow("a new container each time");
    const withGateway = () => failing().withExtraHosts([{ host: "db", ipAddress: "host-gateway" }]);
    await expect(cluster.runOnInstances(withGateway)).rejects.toThrow("withExtraHosts needs a name and an IP address");
    await expect(cluster.forwardPort(address, 80, { protocol: "TCP" as "tcp" })).rejects.toThrow("one of tcp, udp");
    await expect(cluster.forwardPort("vm-a", 80)).rejects.toThrow("vm-a is no public address");
    await expect(cluster.forwardPort(address, 0)).rejects.toThrow("a port is a number");
  });

  it("shows past connections to a command in a coordinator's container", async () => {
    const command = ["exec", cluster.getMachine("coordinator-1").getServiceId(), "baton", "flows", "--since", "10m"];
    await vi.waitFor(async () => expect(await docker(...command)).toContain("198.51.100.2"), patient);
  });

  it("moves the address while connections live", async () => {
    await traffic.open("old", "vm-a");
    await cluster.waitUntilReady();
    const remap = await cluster.remap(address, "vm-b", { policy: { lingerMs: 200 } });
    expect(remap).toMatchObject({ phase: "draining", requestedBy: "administrator" });
    remapId = remap.id;
    await traffic.open("new", "vm-b");
    await traffic.expectAlive("old", "vm-a");
  });

  it("refuses a remap that is not possible, and names that it does not have", async () => {
    await expect(cluster.remap(address, "vm-c")).rejects.toMatchObject({ code: "UNKNOWN_INSTANCE" });
    await expect(cluster.remap(address, "vm-a", { wait: "drained" as "draining" })).rejects.toThrow(
      new RangeError('wait: expected one of draining, completed, found "drained"'),
    );
    expect(() => cluster.getInstance("tracker-1")).toThrow("the cluster has no instance tracker-1, but vm-a, vm-b");
    await expect(cluster.partition(["vm-a"], ["vm-a"])).rejects.toThrow("no host in common");
  });

  it("cuts two machines off from each other, and from nobody else, until the partition heals", async () => {
    const reaches = async (from: string, to: string): Promise<boolean> => {
      const url = `${cluster.getMachine(to).getIpAddress()}:8080/whoami`;
      return (await cluster.getMachine(from).exec(`curl -s --max-time 2 ${url}`)).stdout === `${to}\n`;
    };
    {
      await using _cut = await cluster.partition(["gateway-1"], ["vm-a"]);
      const found = [reaches("gateway-1", "vm-a"), reaches("gateway-1", "vm-b"), reaches("tracker-1", "vm-a")];
      expect(await Promise.all(found)).toEqual([false, true, true]);
    }
    await vi.waitFor(async () => expect(await reaches("gateway-1", "vm-a")).toBe(true), patient);
  });

  it("loses no connection while every service gets a new container, one after the other, during the drain", async () => {
    for (const machine of cluster.getMachines()) {
      const before = machine.getServiceId();
      await machine.replace();
      expect(machine.getServiceId()).not.toBe(before);
      await cluster.waitUntilReady();
    }
    await traffic.expectAlive("old", "vm-a");
    await traffic.expectAlive("new", "vm-b");
  });

  it("still has the remap and the flows, whose volumes have outlived all containers of the services", async () => {
    expect(await cluster.getClient().getRemap(remapId)).toMatchObject({ phase: "draining" });
    await vi.waitFor(async () => {
      const pages = await Array.fromAsync(cluster.getClient().listFlows({ address, owner: "vm-a" }));
      expect(pages.flat().filter(({ state }) => state === "open")).toHaveLength(connectionsPerGroup);
    }, patient);
  });

  it("tells a subscriber that the remap completes when the old connections end", async () => {
    const events = await cluster.getEvents();
    const phases = new Set<string>();
    const signal = AbortSignal.timeout(patient.timeout);
    for await (const { message } of events.remaps({ id: remapId, from: "latest", signal })) {
      if (phases.size === 0) await traffic.close("old", "vm-a");
      if (phases.add(message.phase).has("completed")) break;
    }
    expect([...phases]).toEqual(["draining", "finalizing", "completed"]);
    await traffic.expectAlive("new", "vm-b");
  });
});
