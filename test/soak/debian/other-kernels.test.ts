/**
 * The package on arm64, and on Debian 11's Linux 5.10, which lacks at least what the kernels of RHEL 9 and Ubuntu 22.04 lack.
 * Only the host under test is emulated.
 */
import { execFile } from "node:child_process";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, vi } from "vitest";
import { hostOf } from "../../../services/lab/lab.ts";
import { version } from "../../../src/runtime/version.ts";
import { repositoryRoot } from "../../check/files.ts";
import { Lan } from "../../system/floating/lan.ts";
import { Traffic } from "../../system/floating/traffic.ts";
import { type Initialized, TypedCluster } from "../../system/secure/typed-cluster.ts";
import { patientCoordinator, replaceByTaps } from "./lab-machine.ts";
import { Machine, type MachinePlan, stepMs } from "./machine.ts";

vi.setConfig({ testTimeout: 3 * stepMs });
const execute = promisify(execFile);
const slowness = 30;

/** The variable PACKAGES names a directory with packages that are built already. */
async function boot(architecture: "amd64" | "arm64", suite: string, network: NonNullable<MachinePlan["network"]>) {
  await using output = await mkdtempDisposable(join(tmpdir(), "baton-deb-"));
  const [built, system] = [process.env["PACKAGES"], `/var/tmp/baton-debian/small-${architecture}-${suite}`];
  const options = ["--only", "deb", "--quick", "--architecture", architecture, "--output", output.path];
  if (!built) await execute("npm", ["run", "package", "--", ...options], { cwd: repositoryRoot });
  const file = join(built || output.path, `baton_${version}_${architecture}.deb`);
  await execute(join(import.meta.dirname, "small-system.sh"), [architecture, suite, file, system]);
  return await Machine.boot({ system, architecture, clock: "real", network });
}

/** Starts a program in the background, and waits for a line of its output. */
const started = (name: string, command: string, line: string) => `(${command}) >/tmp/${name} 2>&1 &
until grep -qs '${line}' /tmp/${name}; do kill -0 $! || { cat /tmp/${name}; exit 1; }; sleep 1; done`;
const startAgent = started("agent", "baton agent --config /etc/baton/agent.yaml", "agent started");
const startServer = (args: string) =>
  started(
    "server",
    `sleep 1d | /usr/lib/baton/node/bin/node /usr/lib/baton/dist/services/lab/traffic/server.js ${args}`,
    "ready",
  );
const connect = (own: string, router: string) => `sysctl -w net.ipv4.conf.all.rp_filter=1
ip address add ${own}/24 dev eth0; ip link set eth0 up; ip route add default via ${router}`;

const showingLog = (machine: Machine): AsyncDisposable => ({
  [Symbol.asyncDispose]: async () => void process.stdout.write((await machine.attempt("tail -n 20 /tmp/agent")).stdout),
});

it.each([
  ["amd64", "bullseye", /^5\.10\..* x86_64/, /nftables +limited +floating addresses have no fast path/],
  ["arm64", "bookworm", /^6\.1\..* aarch64/, /nftables +ok/],
] as const)(
  "%s with the kernel of %s keeps connections through floating moves, and cuts them (Z1)",
  async (architecture, suite, kernel, verdict) => {
    await using lan = new Lan(4);
    const [{ address }, port, linkAddress] = [lan, "to-lb1", "02:00:00:00:01:11"];
    lan.sh("switch", `ip link del ${port}; ip tuntap add ${port} mode tap; ip link set ${port} master br0 up`);
    await using machine = await boot(architecture, suite, {
      namespace: lan.inside("switch").at(-1) ?? "",
      cables: [{ port, linkAddress }],
    });
    await using _log = showingLog(machine);
    const change = (verb: string) => `ip address ${verb} ${address}/32 dev eth0`;
    const toPeer = async () => {
      lan.sh("lb2", change("add"));
      lan.point("router", "lb2");
      await machine.run(change("del"));
    };
    expect(await machine.run("uname -rm")).toMatch(kernel);
    await machine.run(`${connect(lan.own("lb1"), lan.own("router"))}; ${change("add")}`);
    expect(await machine.run("baton doctor")).toMatch(verdict);
    await machine.run(
      `baton floating add ${address} --peer ${lan.own("lb2")}\n${startAgent}\n${startServer(`lb1 ${address}`)}`,
    );
    await lan.floating("lb2", "add", address, "--peer", lan.own("lb1"));
    lan.startAgent("lb2");
    await Promise.all([lan.untilHealthy("lb2"), lan.serve("lb2", { bound: true })]);

    const traffic = new Traffic(lan, { from: ["far"], slowness });
    await traffic.open("old", "lb1");
    await toPeer();
    await traffic.open("at the peer", "lb2");
    await machine.run(change("add"));
    lan.sh("router", `ip neighbour replace ${address} lladdr ${linkAddress} dev eth0`);
    lan.sh("lb2", change("del"));
    await traffic.close("at the peer");
    await toPeer();
    await traffic.expectProgress();
    await traffic.closeFlows("old");
    expect(await machine.run("baton floating wait --deadline 5s --on-deadline cut")).toMatch(/were cut/);
    await traffic.expectReset("old");
  },
);

it("Linux 5.10 keeps connections as the target and as the source of a remap on a LAN (X1)", async () => {
  const address = "10.77.0.100";
  await using cluster = await TypedCluster.create({ name: "baton-t-old", controlHosts: 0, edge: "lan" });
  const [host, namespace] = [hostOf(cluster.lab, "vm-b"), cluster.lab.plan.fabricNamespace];
  await replaceByTaps(namespace, [host]);
  await using machine = await boot("amd64", "bullseye", { namespace, cables: host.cables });
  await using _log = showingLog(machine);
  const first = await cluster.done<Initialized>("vm-a", [
    "init",
    "--agent",
    "--agents",
    "vm-b",
    "--directory",
    cluster.at("vm-a"),
  ]);
  cluster.start("vm-a", first, { env: patientCoordinator });
  await cluster.eventually("vm-a", ["addresses", "add", address, "--instance", "vm-a", "--edge", "lan"]);
  await machine.run(
    [connect(cluster.address("vm-b"), "10.77.0.1"), first.joins[0]?.command, startAgent, startServer("vm-b")].join(
      "\n",
    ),
  );
  for (const [source, target] of [
    ["vm-a", "vm-b"],
    ["vm-b", "vm-a"],
  ] as const) {
    await cluster.connect(source, address);
    await cluster.eventually("vm-a", ["remap", address, "--to", target, "--dry-run"]);
    await cluster.done("vm-a", ["remap", address, "--to", target, "--yes", "--wait", "draining"]);
    await cluster.expectAlive(source, source);
  }
  await cluster.expectAlive("vm-a", "vm-a");
});
