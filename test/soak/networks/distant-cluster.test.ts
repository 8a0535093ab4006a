/** A cluster with three control hosts on links with delay and loss. The client's own sockets judge what baton lists. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { bridgeOf } from "../../../services/lab/network-script.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasWirefilter, type SlowCable, slowCable } from "../../support/slow-cable.ts";
import { address, beginCluster, endDrain, expectCopies } from "../../system/secure/grown-cluster.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";

const controlHosts = ["c1", "c2", "c3"];
const patiently = { timeout: waitMs, interval: 1_000 };
/** On each host's cable, so a round trip between two hosts takes 100 ms and loses 4 % of the packets. */
const distance = { delayMs: 25, jitterMs: 2, lossPercent: 1 };
const canRun = process.getuid?.() === 0 && newNatsServer !== undefined && hasWirefilter;

describe.skipIf(!canRun)("a cluster whose hosts are 100 ms apart and lose packets", { timeout: 600_000 }, () => {
  const resources = new AsyncDisposableStack();
  const cables: SlowCable[] = [];
  let cluster: TypedCluster;

  const output = async (host: string, ...command: string[]): Promise<string> => {
    const [program, ...prefix] = cluster.inside(host);
    return await runCommand(program, [...prefix, ...command]);
  };
  /** The pairs of local and remote ends of the host's established connections. */
  const sockets = async (host: string, filter: string, process = ""): Promise<string[][]> =>
    (await output(host, "ss", "-Htnp", "state", "established", filter))
      .split("\n")
      .filter((line) => line.trim() !== "" && line.includes(process))
      .map((line) => line.trim().split(/\s+/).slice(2, 4));

  async function expectListed(at: string, count: number): Promise<void> {
    const own = (await sockets("client1", `dst ${address}`)).map(([local = ""]) => Number(local.split(":")[1]));
    expect(own).toHaveLength(count);
    const listed = async (): Promise<unknown> => {
      const { stdout, stderr } = await cluster.run(at, ["flows", address, "--json"]);
      const flows = JSON.parse(stdout || "[]") as { state: string; peerPort: number }[];
      return { stderr, ports: flows.flatMap(({ state, peerPort }) => (state === "open" ? peerPort : [])).toSorted() };
    };
    await expect.poll(listed, patiently).toEqual({ stderr: "", ports: own.toSorted() });
  }

  /** The remap gets one attempt. Then the new holder serves new connections, and the old one its own. */
  async function move(at: string, [source, old]: [string, string], [target, fresh]: [string, string]): Promise<void> {
    await cluster.done(at, ["remap", address, "--to", target, "--yes", "--linger", "1s", "--wait", "draining"]);
    await cluster.connect(fresh, address);
    await cluster.expectAlive(old, source);
    await cluster.expectAlive(fresh, target);
    await expectListed(at, 20);
    await endDrain(cluster, at, old);
    await expectListed(at, 10);
  }

  beforeAll(async () => {
    cluster = resources.use(await TypedCluster.create({ name: "baton-t-distant", controlHosts: 3 }));
    for (const host of [...controlHosts, "gw1", "vm-a", "vm-b"]) {
      const { fabricNamespace: namespace, hosts } = cluster.lab.plan;
      const port = hosts.find(({ name }) => name === host)?.cables.find(({ network }) => network === "fabric")?.port;
      // Interface names have at most 15 characters.
      await runCommand("ip", ["-n", namespace, "link", "set", port ?? "", "down", "name", `s-${host}`]);
      await runCommand("ip", ["-n", namespace, "link", "set", `s-${host}`, "up"]);
      cables.push(resources.use(await slowCable({ namespace, bridge: bridgeOf.fabric, port: `s-${host}` })));
    }
    await beginCluster(cluster);
    for (const host of ["c2", "c3"]) await cluster.add("c1", host, "control");
  }, 600_000);

  afterAll(() => resources.disposeAsync());

  it("has three copies of its store, and that round trip", async () => {
    await expectCopies(cluster, "c3", controlHosts);
    for (const cable of cables) await cable.set(distance);
    const pings = await output("vm-a", "ping", "-qc", "10", "-i", "0.2", cluster.address("c1"));
    expect(Number(/= ([\d.]+)\//.exec(pings)?.[1])).toBeGreaterThan(85);
  });

  it("moves an address there and back, breaks no connection, and lists the client's sockets", async () => {
    await expectListed("c1", 10);
    await move("c1", ["vm-a", "at-a"], ["vm-b", "second"]);
    await move("c2", ["vm-b", "second"], ["vm-a", "third"]);
  });

  it("goes on when the holder's NATS server loses the other control hosts", async () => {
    const natsOfHolder = async (): Promise<(string | undefined)[]> => {
      const ends = await sockets("vm-a", "dport = 4222", `pid=${cluster.process("vm-a", "agent").pid},`);
      return ends.map(([, remote]) => controlHosts.find((host) => remote === `${cluster.address(host)}:4222`));
    };
    await expect.poll(natsOfHolder, patiently).toHaveLength(1);
    const [lone = ""] = await natsOfHolder();
    const others = controlHosts.filter((host) => host !== lone);
    const [at = ""] = others;
    const addresses = `{ ${others.map((host) => cluster.address(host)).join(", ")} }`;
    const chain = (hook: string, match: string): string =>
      `chain ${hook} { type filter hook ${hook} priority 0; ip ${match} ${addresses} drop; };`;
    await output(lone, "nft", `table ip cut { ${chain("input", "saddr")} ${chain("output", "daddr")} }`);

    await cluster.connect("during", address);
    await expect.poll(natsOfHolder, patiently).toEqual([expect.toBeOneOf(others)]);
    await expectListed(at, 20);
    await cluster.expectAlive("during", "vm-a");
    await cluster.client.close("during");
    await move(at, ["vm-a", "third"], ["vm-b", "fourth"]);
  });
});
