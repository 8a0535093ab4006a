/**
 * The package on arm64, and on Debian 11's Linux 5.10, which lacks at least what the kernels of RHEL 9 and Ubuntu 22.04 lack.
 * Only the host under test is emulated.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, vi } from "vitest";
import { version } from "../../../../src/runtime/version.ts";
import { Lan } from "../../../system/floating/lan.ts";
import { Traffic } from "../../../system/floating/traffic.ts";
import { builtPackages } from "../../built-packages.ts";
import { connect, remapOnLan, showingLog, startAgent, startServer } from "../lan-machine.ts";
import { Machine, type MachinePlan, stepMs } from "../machine.ts";

vi.setConfig({ testTimeout: 3 * stepMs });
const execute = promisify(execFile);
const slowness = 30;

async function boot(architecture: "amd64" | "arm64", suite: string, network: NonNullable<MachinePlan["network"]>) {
  const system = `/var/tmp/baton-debian/small-${architecture}-${suite}`;
  const file = join(await builtPackages(), `baton_${version}_${architecture}.deb`);
  await execute(join(import.meta.dirname, "../small-system.sh"), [architecture, suite, file, system]);
  return await Machine.boot({ system, architecture, clock: "real", network });
}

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

it("Linux 5.10 keeps connections as the target and as the source of a remap on a LAN (X1)", () =>
  remapOnLan((network) => boot("amd64", "bullseye", network), startAgent));
