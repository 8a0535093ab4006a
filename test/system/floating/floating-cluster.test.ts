/** Floating addresses of agents that belong to a cluster. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { linkAddressFor } from "../../../services/lab/addresses.ts";
import { outsideEndpoints } from "../../../services/lab/config-files.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { stopService } from "../../../services/lab/services.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { handedCounter } from "../../../src/host/dataplane/floating/layout.ts";
import { peerSet } from "../../../src/host/dataplane/floating/sets.ts";
import { BatonClient } from "../../../src/sdk/client/client.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { type Probe, probeOwners, wrongProbes } from "../../support/owner-probe.ts";
import { kernelState } from "../kernel-state.ts";
import { LabFixture, publicAddress } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { LanCluster } from "./cluster.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const baton = join(repositoryRoot, "bin/baton");
const eventually = <T>(read: () => T | Promise<T>) => expect.poll(read, { timeout: withinMs, interval: 200 });

interface ListedFlow {
  readonly owner: string;
  readonly protocol: string;
}

/** The number of flows of each owner and protocol. */
function tally(flows: readonly ListedFlow[] = []): Record<string, number> {
  const groups = Map.groupBy(flows, ({ owner, protocol }) => `${owner} ${protocol}`);
  return Object.fromEntries([...groups].map(([group, { length }]) => [group, length]));
}

/** What the kernel of lb3 has about its peers. */
function kernelOfLb3(lan: Lan) {
  const table = `${lan.family === 4 ? "ip" : "ip6"} baton_floating`;
  const set = (peer: string): string => `${table} ${peerSet("owned", lan.own(peer) as IpAddress)}`;
  const hints = (peer: string): string[] =>
    lan.sh("lb3", `nft -nn list set ${set(peer)}`).match(/[\d.:a-f]+ \. [\d.:a-f]+ \. \w+ \. \d+ \. \d+/g) ?? [];
  return {
    hints,
    handedTo: (peer: string): number =>
      Number(
        /packets (\d+)/.exec(
          lan.sh("lb3", `nft list counter ${table} ${handedCounter(lan.own(peer) as IpAddress)}`),
        )?.[1],
      ),
    misplace: (from: string, to: string): string =>
      lan.sh("lb3", `nft 'add element ${set(to)} { ${hints(from).join(", ")} }; flush set ${set(from)}'`),
  };
}

/** lb1 has its floating address before it joins, and holds it meanwhile. The others join first. */
async function joinAll(lan: Lan, cluster: LanCluster): Promise<void> {
  await Promise.all(
    lan.hosts.map(async (host) => {
      const peers = lan.hosts.filter((other) => other !== host).map((other) => lan.own(other));
      if (host !== "lb1") await cluster.join(host);
      expect(await lan.floating(host, "add", lan.address, "--peer", peers.join(","))).toMatchObject({ code: 0 });
      if (host === "lb1") await cluster.join(host);
      lan.startAgent(host);
      await lan.serve(host, { bound: true });
    }),
  );
  expect(parse(readFileSync(join(lan.directory("lb1"), "agent.yaml"), "utf8"))).toMatchObject({
    name: "lb1",
    privateAddresses: [lan.own("lb1")],
    floating: [{ address: lan.address }],
  });
  await eventually(() => cluster.json("addresses", "--floating")).toMatchObject([
    { address: lan.address, holders: ["lb1"], hosts: lan.hosts.map((instance) => ({ instance })) },
  ]);
  for (const host of lan.hosts) await lan.untilHealthy(host);
}

describe("floating addresses in a cluster", { timeout: 300_000 }, () => {
  it("are listed with their flows and moves, get their owners from the trackers, and outlast the cluster", async () => {
    await using lan = new Lan(4, ["lb1", "lb2", "lb3"]);
    lan.move("lb1");
    const cluster = await LanCluster.init(lan);
    await joinAll(lan, cluster);
    const moves = await cluster.watchMoves();
    const flows = async () => tally(await cluster.json("flows", lan.address));

    // Silent connections keep lb1 among the peers that a search asks, and it is the first of them.
    const silent = lan.client("far");
    await silent.open({ group: "silent", to: lan.address, kind: "echo", count: 5 });
    lan.move("lb2");
    const traffic = new Traffic(lan, { from: ["near"] });
    await traffic.open("busy", "lb2");
    await eventually(flows).toEqual({ "lb1 tcp": 5, "lb2 tcp": 31, "lb2 udp": 3 });
    const lb3 = kernelOfLb3(lan);
    await eventually(() => [lb3.hints("lb1").length, lb3.hints("lb2").length]).toEqual([5, 34]);

    lan.move("lb3");
    await traffic.expectProgress();
    const [ofOther, ofOwner] = [lb3.handedTo("lb1"), lb3.handedTo("lb2")];
    // The counters leave out the fast path. Each busy flow leaves it ten times a second.
    await eventually(() => lb3.handedTo("lb2")).toBeGreaterThan(ofOwner + 100);
    // Each silent client answers up to five keep-alive packets.
    const withAnswers = ofOther + 5 * 5;
    expect(lb3.handedTo("lb1")).toBeLessThanOrEqual(withAnswers);
    lb3.misplace("lb2", "lb1");
    await eventually(() => lb3.handedTo("lb1")).toBeGreaterThan(withAnswers);
    await traffic.expectProgress();

    await eventually(async () => (await cluster.baton("addresses")).stdout).toMatch(
      / lb3 +5 at lb1, 34 at lb2 +lb1, lb2, lb3\n/,
    );
    const refused = { code: 3, stderr: expect.stringContaining("is a floating address of lb1, lb2, lb3") };
    expect(
      await Promise.all([
        cluster.json("addresses"),
        cluster.baton("remap", lan.address, "--to", "lb1"),
        cluster.baton("addresses", "add", lan.address, "--instance", "lb1"),
        lan.baton("lb2", "doctor", "--config", lan.directory("lb2")),
      ]),
    ).toMatchObject([
      [],
      refused,
      refused,
      { stdout: expect.stringMatching(/marks +ok.*floating peers.*all return.*private addresses/s) },
    ]);

    await cluster.kill();
    await lan.kill("agent-lb1", "SIGKILL");
    lan.sh("lb1", `nft delete table ip baton_floating; nft -f ${repositoryRoot}/packaging/systemd/agent-gate.nft`);
    lan.startAgent("lb1");
    await lan.untilHealthy("lb1");
    await eventually(() => lan.sh("lb1", "nft list tables")).not.toContain("baton_gate");
    lan.move("lb1");
    await traffic.close("busy");
    for (const kind of await silent.ping("silent")) expectWhole(kind, "open", "lb1");
    cluster.start();
    await eventually(moves).toMatchObject([
      { address: lan.address, from: "lb1", to: "lb2" },
      { from: "lb2", fromAddress: lan.own("lb2"), to: "lb3" },
      // The new agent of lb1 has had no coordinator to ask for names.
      { fromAddress: lan.own("lb3"), to: "lb1" },
    ]);
    await eventually(flows).toEqual({ "lb1 tcp": 5, "lb2 udp": 3 });
    await silent.close("silent");
    await eventually(() => lb3.hints("lb1").join()).not.toContain(lan.at(2, 2));
  });

  it("work beside a remap on the same hosts, tell the owners of connections (L8), and leave nothing behind", async () => {
    await using fixture = await LabFixture.start("floating-cluster");
    const hosts = new LabHosts(fixture);
    const before = await kernelState(fixture, "vm-b");
    await hosts.move("vm-a");
    await Promise.all(pair.map((host) => hosts.add(host)));

    const [outside, inside] = [fixture.client(), fixture.client("tracker1")];
    const groups = [{ client: outside, to: publicAddress }, ...floating.map((to) => ({ client: inside, to }))];
    for (const { client, to } of groups) await client.open({ group: to, to, kind: "echo", count: 5, intervalMs: 50 });
    const remap = await fixture.remap("vm-b", "draining");
    await hosts.move("vm-b");
    const endpoint = outsideEndpoints(fixture.lab.plan, fixture.lab.directory).join();
    using calls = new BatonClient(endpoint);
    for (const { client, to } of groups) {
      const flows = async () => tally((await fixture.baton("flows", to)).json[0] as ListedFlow[]);
      await eventually(flows).toEqual({ "vm-a tcp": 5 });
      const old = (await Array.fromAsync(calls.listFlows({ address: to }))).flat();
      for (const fresh of [true, false])
        expect(await Promise.all(old.map(({ key }) => calls.lookupOwner(key, { fresh })))).toEqual(
          Array(5).fill({ kind: "owned", owner: "vm-a", state: "open" }),
        );
      await client.open({ group: `new ${to}`, to, kind: "echo", count: 5 });
      for (const kind of await client.close(`new ${to}`)) expectWhole(kind, "closed", "vm-b");
      for (const kind of await client.close(to)) expectWhole(kind, "closed", "vm-a");
    }
    await fixture.follow(remap.id, ({ phase }) => phase === "completed");
    await hosts.baton("vm-a", "floating", "wait", "--directory", hosts.directory("vm-a"));
    for (const host of pair) expect(hosts.log(host)).not.toMatch(/another program|routed wrongly/);

    await hosts.move("vm-a");
    await fixture.remap("vm-a", "completed");
    const probes = await expectOwners(fixture, endpoint);
    for (const address of floating)
      await hosts.baton("vm-b", "floating", "rm", address, "--force", "--directory", hosts.directory("vm-b"));
    await eventually(() => kernelState(fixture, "vm-b")).toEqual(before);

    await stopService(fixture.lab, serviceOf(fixture.lab, "agent-vm-a"), AbortSignal.timeout(withinMs));
    for (const { ends } of probes)
      expect(await calls.lookupOwner(ends)).toEqual({ kind: "unknown", reason: expect.stringContaining("vm-a") });
    await hosts.baton("vm-a", "agent", "--cleanup", "--config", join(hosts.directory("vm-a"), "agent.yaml"));
    const { nftables, rules, links, sysctls } = await kernelState(fixture, "vm-a");
    expect({ nftables, links }).toEqual({ nftables: "", links: expect.not.stringContaining("baton-f") });
    expect(rules).not.toContain("fwmark");
    expect(sysctls).not.toMatch(/accept_local:1|ip_nonlocal_bind:1/);
  });
});

const udpPort = 7013;
/** The lab's own UDP server would not answer from a floating address. */
const boundServer = `Promise.all(process.argv.slice(1).map((address) => {
  const socket = dgram.createSocket(net.isIPv6(address) ? "udp6" : "udp4");
  socket.on("message", (_, from) => socket.send("vm-a", from.port, from.address));
  return events.once(socket.bind(${udpPort}, address), "listening");
})).then(() => console.log("ready"))`;

/** Expects the right answers about connections that have just begun, have ended, or have never existed. */
async function expectOwners(fixture: LabFixture, endpoint: string): Promise<readonly Probe[]> {
  const words = [...fixture.inside("vm-a"), process.execPath, "-e", boundServer, ...floating];
  const server = spawn("env", words, { stdio: ["ignore", "pipe", "inherit"] });
  await using _server = { [Symbol.asyncDispose]: () => killed(server) };
  await once(server.stdout, "data");
  const probes = [
    ...(await probeOwners(fixture.inside("client1"), { endpoint, addresses: [publicAddress], rounds: 10 })),
    ...(await probeOwners(fixture.inside("tracker1"), { endpoint, addresses: floating, rounds: 10, udpPort })),
  ];
  expect([probes.length, wrongProbes(probes)]).toEqual([60, []]);
  using calls = new BatonClient(endpoint);
  for (const { ends } of probes) {
    expect(await calls.lookupOwner({ ...ends, peerPort: 9 })).toEqual({ kind: "absent" });
    if (ends.protocol === "tcp") await eventually(() => calls.lookupOwner(ends)).toEqual({ kind: "absent" });
  }
  const foreign = calls.lookupOwner({ address: "192.0.2.1", port: 80, peer: "192.0.2.2", peerPort: 9 });
  await expect(foreign).rejects.toMatchObject({ code: "UNKNOWN_ADDRESS" });
  return probes;
}

const pair = ["vm-a", "vm-b"] as const;
type Host = (typeof pair)[number];
const floating = ["10.77.0.200", "fd77::200"] as const;
const own = { "vm-a": ["10.77.0.11", "fd77::11"], "vm-b": ["10.77.0.12", "fd77::12"] } as const;
const otherOf = (host: Host): Host => (host === "vm-a" ? "vm-b" : "vm-a");

/** The two instances of a lab as the hosts of {@link floating}. */
class LabHosts {
  readonly #fixture: LabFixture;

  constructor(fixture: LabFixture) {
    this.#fixture = fixture;
  }

  /** It has the agent's configuration as agent.yaml. */
  directory(host: Host): string {
    return this.#fixture.lab.directory.data(`commands-${host}`);
  }

  baton(host: Host, ...args: string[]): Promise<string> {
    return this.#fixture.exec(host, baton, ...args);
  }

  log(host: Host): string {
    return readFileSync(this.#fixture.lab.directory.log(`agent-${host}`), "utf8");
  }

  async add(host: Host): Promise<void> {
    const file = join(this.directory(host), "agent.yaml");
    mkdirSync(dirname(file));
    symlinkSync(this.#fixture.lab.directory.config(`agent-${host}`), file);
    for (const [index, address] of floating.entries())
      await this.baton(
        host,
        "floating",
        "add",
        address,
        "--peer",
        own[otherOf(host)][index] ?? "",
        "--directory",
        dirname(file),
      );
  }

  async move(to: Host): Promise<void> {
    const sh = (host: string, script: string) => this.#fixture.exec(host, "sh", "-c", script);
    for (const address of floating) {
      await sh(to, `ip address add ${address} dev eth0 ${address.includes(":") ? "nodad" : ""}`);
      await sh(otherOf(to), `ip address flush dev eth0 to ${address}`);
      await sh("tracker1", `ip neighbour replace ${address} lladdr ${linkAddressFor(own[to][0])} dev eth0`);
    }
  }
}
