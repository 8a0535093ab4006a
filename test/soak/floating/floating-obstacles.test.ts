/** Drains beside failed checks, unusual set-ups of keepalived, and a full disk. */
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { failure, handOver, resume, setCheck, startPair, weighted } from "../../system/floating/draining.ts";
import { Lan } from "../../system/floating/lan.ts";
import { withinMs } from "../../system/floating/site.ts";

vi.setConfig({ testTimeout: 300_000 });
const patiently = { timeout: withinMs };

it("keeps the address although a peer without preemption has a failed check and still the higher priority (Z17)", async () => {
  await using lan = new Lan(4);
  const more = `nopreempt\n${weighted(lan)}`;
  const traffic = await startPair(lan, { more, priorities: [100, 150] });
  await setCheck(lan, "lb2", "down");
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(1, /has undone.*a check of keepalived has failed/s));
  await lan.untilHeldBy("lb1");
  await traffic.close("old");
  expect(lan.log("keepalived-lb1")).not.toMatch(/Entering MASTER.*Entering BACKUP/s);
  expect(await lan.floating("lb1", "drain", "--ignore", "peer-priority")).toMatchObject({ code: 0 });
  expect(lan.holds("lb1")).toBe(false);
});

it("ends a drain without a command or an agent when the peer's check fails, with IPv6 and a saved firewall (Z17)", async () => {
  await using lan = new Lan(6);
  const traffic = await startPair(lan, { more: weighted(lan), keep: "planned" });
  await (await handOver(lan, "lb1")).kill("SIGINT");
  const saved = `${lan.directory("lb1")}.nft`;
  lan.sh("lb1", `(echo flush ruleset; nft list ruleset) >${saved} && nft -f ${saved}`);
  await expect
    .poll(() => lan.sh("lb1", "nft list table inet baton_vrrp || true"), patiently)
    .toContain("chain output  {");
  await lan.kill("agent-lb1", "SIGKILL");
  await setCheck(lan, "lb2", "down");
  await lan.untilHeldBy("lb1");
  lan.startAgent("lb1");
  await expect.poll(() => lan.log("agent-lb1"), patiently).toContain("this host is no longer drained");
  expect((await lan.floating("lb1", "resume")).stdout).toContain("not drained");
  await traffic.close("old");
});

it("refuses by the packets if it can't read the configuration (Z16)", async () => {
  await using lan = new Lan(4);
  await startPair(lan, { priorities: [255, 100] });
  for (const host of lan.hosts) rmSync(`${lan.directory(host)}.conf`);
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /can't read keepalived's.*priority 255/s));
  // Version 2 with the address 10.0.1.100, and the trailer of keepalived 2.4.
  const ipHeader = "4500004400000000ff7000000a00010b0a00010c";
  const signed = Buffer.from(`${ipHeader}21336401000100000a000164${"00".repeat(8)}01010000${"ab".repeat(24)}`, "hex");
  using socket = within(lan.namespaceOf("lb1"), () => new RawIpSocket());
  const send = () => within(lan.namespaceOf("lb1"), () => socket.send(signed, lan.own("lb2") as IpAddress));
  expect(send()).toEqual({ ok: true });
  using _sending = setInterval(send, 200);
  expect(await lan.floating("lb2", "drain")).toMatchObject(failure(3, /keepalived at 10.0.1.11 signs/));
  expect(lan.log("keepalived-lb1")).not.toMatch(/Entering MASTER.*Entering BACKUP/s);
});

it("drains a resting address and resumes while the disks of both hosts are full", async () => {
  await using lan = new Lan(4);
  using mounts = new DisposableStack();
  for (const directory of lan.hosts.map((host) => lan.directory(host))) {
    mkdirSync(directory);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "none", directory]);
    mounts.defer(() => execFileSync("umount", ["--lazy", directory]));
  }
  const traffic = await startPair(lan, { keep: "planned" });
  const fill = (): void => {
    for (const host of lan.hosts) lan.sh(host, `! cat /dev/zero >>${join(lan.directory(host), "filler")} 2>/dev/null`);
  };
  fill();
  await (await handOver(lan, "lb1")).kill("SIGINT");
  await traffic.open("at the peer", "lb2");
  fill();
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  for (const group of ["old", "at the peer"]) await traffic.close(group);
  for (const host of lan.hosts) {
    await lan.kill(`agent-${host}`, "SIGTERM");
    expect(
      await lan.baton(host, "agent", "--cleanup", "--config", join(lan.directory(host), "agent.yaml")),
    ).toMatchObject({ code: 0 });
  }
});

it("drains although a second device has the same router id, and the table local comes just before main", async () => {
  await using lan = new Lan(4);
  lan.sh("lb1", `ip link add eth1 type veth peer name eth1 netns ${lan.namespaceOf("lb2")}`);
  for (const [index, host] of lan.hosts.entries()) {
    lan.sh(host, `ip address add ${lan.at(3, 11 + index)}/24 dev eth1; ip link set eth1 up`);
    lan.sh(host, "ip rule add preference 32765 table local; ip rule del preference 0");
    const base = `${lan.directory(host)}.inner`;
    const lines = `interface eth1\nvirtual_router_id 51\npriority ${100 + index}\nadvert_int 0.1\nversion 3`;
    writeFileSync(base, `vrrp_instance inner {\n${lines}\nvirtual_ipaddress {\n10.0.3.100/24\n}\n}\n`);
    lan.start(`inner-${host}`, host, "keepalived", "-nlP", "-f", base, "-p", `${base}.pid`, "-r", `${base}.vrrp`);
  }
  const traffic = await startPair(lan, { more: "nopreempt\nversion 3" });
  await handOver(lan, "lb1");
  lan.point("near", "lb1");
  await traffic.open("new", "lb2");
  await traffic.close("old");
});
