/** Other programs' sockets and the ports of channels (SPEC D27). */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { serviceOf } from "../../../services/lab/lab.ts";
import { stopService } from "../../../services/lab/services.ts";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { killed } from "../../support/killed.ts";
import { LabFixture, publicAddress } from "../lab-fixture.ts";
import { filterBetween } from "../separate-networks.ts";
import { Sessions } from "../sessions.ts";

const soon = { timeout: 30_000 };
const reserved = "net.ipv4.ip_local_reserved_ports";

/** Prints the ports that the kernel gives to 30 sockets of each protocol, as far as it has any. */
const takePorts = `
  const ports = new Set();
  for (let n = 0; n < 30; n++)
    for (const socket of [dgram.createSocket("udp4").bind(0), net.createServer().listen(0)])
      socket.on("listening", () => ports.add(socket.address().port)).on("error", () => {}).unref();
  process.on("exit", () => console.log([...ports].sort().join(" ")));
  setTimeout(() => {}, 0);`;

describe("the ports of channels", { timeout: 120_000 }, () => {
  let fixture: LabFixture;

  beforeAll(async () => {
    const environment = { BATON_SSH_TUNNELS: "true", BATON_BOUNDS_PREPARING_MS: "6000" };
    fixture = await LabFixture.start("taken", { mtu: 1600 }, environment);
  });

  afterAll(() => fixture?.[Symbol.asyncDispose]());

  const sysctl = async (host: string, ...args: string[]) => (await fixture.exec(host, "sysctl", "-n", ...args)).trim();

  /** Runs a program on vm-a until the test ends. */
  async function occupy(program: string): Promise<void> {
    const [command = "", ...args] = [...fixture.inside("vm-a"), process.execPath, "-e", program];
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"] });
    onTestFinished(() => killed(child));
    await once(child.stdout, "data");
  }
  const occupyVxlan = () => occupy(`dgram.createSocket("udp4").bind(47890, "127.0.0.1", () => console.log())`);

  async function failure(kind: string): Promise<unknown> {
    const { json } = await fixture.baton(
      "remap",
      publicAddress,
      "--to",
      "vm-b",
      "--channel",
      kind,
      "--yes",
      "--wait",
      "completed",
    );
    return (json.at(-1) as RemapJson).error;
  }

  it.each([
    ["47889 47891", "47889 47891"],
    ["46000 47024", "46000 47024"],
  ])("are given to no socket that asks for any port of %s (D27)", async (range, given) => {
    const before = await sysctl("vm-a", "net.ipv4.ip_local_port_range");
    const script = `sysctl -qw net.ipv4.ip_local_port_range="$1"; "$2" -e "$3"; sysctl -qw net.ipv4.ip_local_port_range="$4"`;
    expect(
      (await fixture.exec("vm-a", "sh", "-c", script, "sh", range, process.execPath, takePorts, before)).trim(),
    ).toBe(given);
  });

  it("are reserved again beside the ports that an administrator sets (D27)", async () => {
    await sysctl("vm-a", "-w", `${reserved}=8080`);
    await expect.poll(() => sysctl("vm-a", reserved), soon).toMatch(/^8080,46001-47023,47890/);
  });

  it("are named if a program has taken them all the same", async () => {
    await occupyVxlan();
    await occupy(
      `let left = 9; for (let n = 1; n <= 9; n++) net.createServer().listen(46000 + n, () => --left || console.log())`,
    );
    const named = (message: RegExp) => ({ code: "CHANNEL_UNAVAILABLE", message: expect.stringMatching(message) });
    expect(await failure("vxlan")).toMatchObject(named(/^vm-a: another program has UDP port 47890/));
    expect(await failure("ssh")).toMatchObject(named(/^vm-a: another program has TCP port 4600\d/));
    expect(await fixture.exec("vm-a", "sh", "-c", "ss --udp -anp sport = :47890")).toContain("pid=");
  });

  it("don't stop a remap that may choose another kind (D27)", async () => {
    await occupyVxlan();
    await filterBetween(fixture, "ip saddr != 10.77.0.0/24 drop");
    const sessions = new Sessions(fixture);
    await sessions.open("old", "vm-a");
    const { channel } = await fixture.remap("vm-b", "draining");
    expect(channel).toMatchObject({ reason: expect.stringContaining("vm-a: another program has UDP port 47890") });
    await sessions.expectProgress();
    await sessions.close("old");
  });

  it.each([
    ["vm-a", "8080"],
    ["vm-b", ""],
  ])("are free again at %s after a clean-up", async (host, left) => {
    const agent = serviceOf(fixture.lab, `agent-${host}`);
    await stopService(fixture.lab, agent, AbortSignal.timeout(soon.timeout));
    expect(await sysctl(host, reserved)).toContain("47890");
    const config = fixture.lab.directory.config(agent.name);
    await fixture.exec(host, `${installationDirectory}/bin/baton`, "agent", "--config", config, "--cleanup");
    expect(await sysctl(host, reserved)).toBe(left);
  });
});
