/**
 * Floating addresses on Debian's own kernel, from the Debian package, with systemd and Debian's keepalived. The virtual
 * machine is the holder and the old host in turn. It needs what test/soak/debian/debian.test.ts needs.
 */
import { beforeAll, describe, expect, it, vi } from "vitest";
import { Traffic } from "../../system/floating/traffic.ts";
import { floating } from "../../walkthrough/floating.ts";
import { inFull, isFull } from "../extent.ts";
import { FloatingPair } from "./floating-pair.ts";
import { explainFailures } from "./journal.ts";
import { stepMs } from "./machine.ts";
import { installedPackage, patienceFile, release, systemUnderTest } from "./system.ts";

vi.setConfig({ testTimeout: 3 * stepMs, hookTimeout: 6 * stepMs });

const config = "/etc/baton/agent.yaml";
const slowness = 30;

let system: string;
let pair: FloatingPair;
let traffic: Traffic;

beforeAll(async () => {
  system = await systemUnderTest();
});

describe.each([4, ...inFull(6)] as const)("keepalived on Debian with IPv%i", (family) => {
  usePair(family);
  describe("at the old host", () => asOldHost(family));
  describe("at the holder", asHolder);
  describe("at the end", atTheEnd);
  if (family === 4) describe("with a faulty agent", withFaultyAgent);
});

function usePair(family: 4 | 6): void {
  beforeAll(async () => {
    pair = await FloatingPair.start(system, family);
    traffic = new Traffic(pair.lan, { slowness });
    return () => pair[Symbol.asyncDispose]();
  });
  explainFailures(() => pair.machine);
}

const run = (script: string): Promise<string> => pair.machine.run(script);

async function property(unit: string, name: string): Promise<string> {
  return (await run(`systemctl show --value --property ${name} ${unit}`)).trim();
}

/** Microseconds from the boot until the unit had started, or until systemd began to start it. */
const startedAt = async (unit: string) => Number(await property(unit, "ActiveEnterTimestampMonotonic"));
const begunAt = async (unit: string) => Number(await property(unit, "InactiveExitTimestampMonotonic"));

/** The script must make systemd start another process of the agent. */
async function expectNewAgent(script: string): Promise<void> {
  const before = await startedAt("baton-agent");
  await run(script);
  await expect.poll(() => startedAt("baton-agent"), { timeout: stepMs }).toBeGreaterThan(before);
}

const killAgent = "systemctl kill --signal KILL baton-agent";

async function restartFirewall(): Promise<void> {
  await run("systemctl restart nftables; until nft list tables | grep -q baton_floating; do sleep 1; done");
}

function asOldHost(family: 4 | 6): void {
  it("`baton floating add` starts the agent under open connections, and returns when the rules are there", async () => {
    expect(await run("uname -r")).toMatch(new RegExp(`^${release.kernel}[.]`));
    await traffic.open("old", "lb1");
    await pair.type(floating.add);
    const tables = await run("nft list tables");
    expect(tables).toMatch(/baton_floating/);
    expect(tables).not.toMatch(/baton_gate/);
    await pair.installAtPeer();
    await pair.type(floating.showAtHolder);
    await traffic.expectProgress();
  });

  it("keeps its connections when keepalived stops (Z1, Z2)", async () => {
    await run("systemctl stop keepalived");
    await pair.untilHeldBy("lb2");
    await traffic.open("at the peer", "lb2");
    await pair.type(floating.listAtOldHost);
  });

  // Unpacking takes minutes. test/soak/packages/formats.test.ts upgrades without emulation.
  if (family === 4 && isFull)
    it("keeps them through an upgrade of the package, which restarts the agent", async () => {
      await expectNewAgent(`dpkg --install ${installedPackage}`);
      await traffic.expectProgress();
    });

  it("keeps them when the agent is killed", async () => {
    // Shortens the wait for the UDP flows below.
    await run(`echo 'udpIdleMs: 30000' >>${config}`);
    await expectNewAgent(killAgent);
    await traffic.expectProgress();
  });

  it("keeps them through `systemctl restart nftables`", async () => {
    await restartFirewall();
    await traffic.expectProgress();
  });

  it("`baton floating wait` returns when they have ended", async () => {
    const early = await pair.machine.attempt("baton floating wait --deadline 1s");
    expect(early).toMatchObject({ code: 1, stdout: expect.stringContaining("62 connections and 6 UDP flows of") });
    await Promise.all([pair.type(floating.wait), traffic.close("old")]);
  });
}

function asHolder(): void {
  it("has its rules before keepalived starts after a reboot, and preempts without a break (Z1, Z2)", async () => {
    await pair.machine.reboot();
    await pair.untilHeldBy("lb1");
    await pair.untilServing();
    const journal = await run("journalctl --boot --output short-unix");
    expect(journal).toMatch(/Finished baton-agent-gate.*Started baton-agent\.service.*Starting keepalived/s);
    // The journal may store the agent's lines late, so their own times count.
    const rulesAtMs = Date.parse(/"time":"([^"]+)".*"agent started"/.exec(journal)?.[1] ?? "");
    expect(rulesAtMs).toBeLessThan(Number(/^(\S+) .*Starting keepalived/m.exec(journal)?.[1]) * 1_000);
    expect(journal).not.toMatch(/ordering cycle/);
    await traffic.open("after the reboot", "lb1");
  });

  it("hands the peer's connections on while the agent is killed or stopped, and keepalived keeps running", async () => {
    const before = await startedAt("keepalived");
    await expectNewAgent(killAgent);
    await run("systemctl stop baton-agent baton-agent-gate");
    await traffic.open("without the agent", "lb1");
    await traffic.close("without the agent");
    await run("systemctl start baton-agent");
    expect(await property("baton-agent-gate", "Result")).toBe("exec-condition");
    expect([await property("keepalived", "ActiveState"), await startedAt("keepalived")]).toEqual(["active", before]);
    await traffic.close("after the reboot");
  });

  it("keeps the peer's TCP connections through `systemctl restart nftables`", async () => {
    await traffic.closeFlows("at the peer");
    await restartFirewall();
    await traffic.expectProgress();
  });
}

const traces = `nft list tables; ip -brief link; ip -4 rule; ip -6 rule; ip route show table all
grep -H 1 /proc/sys/net/ipv4/conf/*/accept_local || true`;
const anyTrace = /.*(baton|7000|accept_local).*/g;

function atTheEnd(): void {
  it("`baton floating wait` cuts the connections at its deadline", async () => {
    const doomed = new Traffic(pair.lan, { from: ["far"], udp: false, slowness });
    await doomed.open("doomed", "lb1");
    await run("systemctl stop keepalived");
    await pair.untilHeldBy("lb2");
    await doomed.expectProgress();
    expect(await run("baton floating wait --deadline 5s --on-deadline cut")).toMatch(/connections were cut/);
    await doomed.expectReset("doomed");
    await pair.type(floating.waitWithDeadline);
    await pair.type(floating.waitForAddress);
    await traffic.close("at the peer");
  });

  it("`baton floating rm` leaves nothing in the kernel, and no unit enabled", async () => {
    expect(await run(traces)).toMatch(anyTrace);
    await pair.type(floating.remove);
    const units = "systemctl list-units --state active,activating; find /etc/systemd/system/*.wants";
    expect((await run(`${traces}; ${units}`)).match(anyTrace)).toBeNull();
  });
}

const dropIn = "/etc/systemd/system/baton-agent.service.d";

/** Starts the agent and keepalived in one transaction, as a boot does. */
async function startBoth(): Promise<void> {
  await run("systemctl stop keepalived baton-agent");
  await pair.untilHeldBy("lb2");
  await pair.machine.attempt("systemctl start baton-agent keepalived");
  await pair.untilHeldBy("lb1");
}

function withFaultyAgent(): void {
  it("`baton floating add` says why the agent has not started", async () => {
    await run("rm -rf /var/lib/baton/agent; touch /var/lib/baton/agent");
    const failed = await pair.machine.attempt(floating.add.command);
    expect(failed).toMatchObject({ code: 1, stderr: expect.stringMatching(/has not started.*\/var\/lib.*next: /s) });
  });

  it("starts keepalived although the agent fails again and again", async () => {
    await startBoth();
    expect(await property("baton-agent", "ActiveState")).not.toBe("active");
    await run("rm /var/lib/baton/agent; systemctl enable --now baton-agent");
  });

  it("starts keepalived although the agent hangs", async () => {
    await run(`mv ${patienceFile} /root; mkdir ${dropIn}
printf '%s\\n' [Service] ExecStart= 'ExecStart=sleep infinity' TimeoutStartSec=infinity >${dropIn}/hang.conf
systemctl daemon-reload`);
    await startBoth();
    expect(await property("baton-agent", "SubState")).toBe("start");
    expect(await begunAt("keepalived")).toBeGreaterThan((await begunAt("baton-agent")) + 19_000_000);
    await run(`rm -r ${dropIn}; mv /root/*.conf ${patienceFile}; systemctl daemon-reload`);
  });

  it("starts keepalived and opens the boot gate after a reboot with a wrong configuration", async () => {
    await run(`sed -i s/^floating/floatin/ ${config}; echo 'flush ruleset' >/etc/nftables.conf`);
    await pair.machine.reboot();
    await pair.untilHeldBy("lb1");
    expect(await property("baton-agent", "ExecMainStatus")).toBe("2");
    expect(await run("nft list tables")).toContain("baton_gate");
    const knock = () => pair.lan.run("near", "timeout", "5", "bash", "-c", `: </dev/tcp/${pair.lan.address}/1`);
    await expect.poll(async () => (await knock()).stderr, { timeout: stepMs }).toContain("Connection refused");
  });

  it("leaves nothing in the kernel when the package is purged, and keepalived keeps running", async () => {
    await run(`sed -i s/^floatin/floating/ ${config}; systemctl start baton-agent`);
    expect(await run(traces)).toMatch(anyTrace);
    await run("dpkg --purge baton");
    expect((await run(traces)).match(anyTrace)).toBeNull();
    await pair.untilHeldBy("lb1");
  });
}
