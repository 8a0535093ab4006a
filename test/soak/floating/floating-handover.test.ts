/** Variants and failures of `baton floating drain`, and the drain at shutdown without systemd. */
import { existsSync, writeFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import {
  configure,
  failure,
  handOver,
  repeatedSyns,
  resume,
  startDrain,
  startPair,
} from "../../system/floating/draining.ts";
import { Lan } from "../../system/floating/lan.ts";
import { Routed } from "../../system/floating/routed.ts";
import { withinMs } from "../../system/floating/site.ts";
import { Traffic } from "../../system/floating/traffic.ts";
import { blockWith } from "../../walkthrough/quotes.ts";

const patiently = { timeout: withinMs };

describe("a drain with keepalived", { timeout: 300_000 }, () => {
  it.each([
    [4, "all", ""],
    [4, "planned", "nopreempt"],
    [6, "planned", ""],
    [4, "all", "use_vmac\nvmac_xmit_base"],
  ] as const)("makes no client repeat a SYN, with IPv%i, --keep %s and %j", async (family, keep, more) => {
    await using lan = new Lan(family);
    const traffic = await startPair(lan, { keep, more });
    const before = repeatedSyns(lan);
    await traffic.visit(5);
    const drain = await handOver(lan, "lb1");
    await traffic.untilVisited("lb2", 200);
    await traffic.close("old");
    await drain.prints(/This host is free\./);
    await traffic.endVisits();
    expect(repeatedSyns(lan) - before).toBe(0);
  });

  it("outlasts a restart of keepalived, and ends at once if the command is killed", async () => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan, { keep: "planned" });
    const drain = await handOver(lan, "lb1");
    await traffic.open("at the peer", "lb2");
    await lan.kill("keepalived-lb1", "SIGTERM");
    lan.startKeepalived("lb1", 150);
    // keepalived would preempt after four advertisements.
    await lan.run("lb1", "tcpdump", "-nc", "8", "-i", "eth0", "vrrp");
    expect(lan.log("keepalived-lb1").match(/Entering MASTER/g)).toHaveLength(1);
    await drain.kill("SIGKILL");
    await lan.untilHeldBy("lb1");
    for (const group of ["old", "at the peer"]) await traffic.close(group);
  });

  it("needs no process of baton to take the address back from a dead peer (Z13)", async () => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan);
    await (await handOver(lan, "lb1")).kill("SIGINT");
    await lan.kill("agent-lb1", "SIGKILL");
    lan.sh("switch", "ip link set to-lb2 nomaster");
    await expect.poll(() => lan.holds("lb1"), patiently).toBe(true);
    await traffic.close("old");
  });

  it("fails and never leaves the address if no peer takes over", async () => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan);
    writeFileSync(lan.sickFile("lb2"), "");
    await expect.poll(() => lan.log("keepalived-lb2"), patiently).toContain("Entering FAULT");
    expect(await lan.floating("lb1", "drain")).toMatchObject(failure(1, /has undone.*no peer has taken/s));
    expect(lan.log("keepalived-lb1")).not.toMatch(/Entering MASTER.*Entering BACKUP/s);
    await traffic.close("old");
  });
});

it.each(["the peer dies", "Ctrl-C"])(
  "neighbours return to the host if both hold the address and then: %s (Z13)",
  async (event) => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan, { more: "advert_int 3" });
    const drain = startDrain(lan, "lb1");
    const linkOf = (host: string) => lan.sh(host, "cat /sys/class/net/eth0/address").trim();
    const learnt = () => lan.sh("near", `ip neighbour show ${lan.address}`);
    await expect.poll(learnt, patiently).toContain(linkOf("lb2"));
    if (event === "Ctrl-C") await drain.kill("SIGINT");
    else lan.sh("switch", "ip link set to-lb2 nomaster");
    await drain.prints(/has undone the drain/);
    await expect.poll(() => lan.holds("lb1"), patiently).toBe(true);
    await expect.poll(learnt, { timeout: 2_000 }).toContain(linkOf("lb1"));
    await traffic.close("old");
  },
  300_000,
);

it("`floating resume` warns of a stopped server, and resumes", { timeout: 300_000 }, async () => {
  await using lan = new Lan(4);
  await startPair(lan);
  lan.start("extra", "lb2", process.execPath, "-e", 'net.createServer().listen(443, () => console.log("ready"))');
  await expect.poll(() => lan.log("extra"), patiently).toContain("ready");
  expect(await lan.floating("lb2", "drain")).toMatchObject({ code: 0 });
  await lan.kill("extra", "SIGKILL");
  expect(await lan.floating("lb2", "resume", "--json")).toMatchObject({
    ...failure(0, /warning: nothing listens at tcp\/443/),
    stdout: '{"resumed":true,"stoppedPorts":["tcp/443"]}\n',
  });
});

describe("drains of several hosts", { timeout: 300_000 }, () => {
  it.each(["all", "planned"])("succeed at only one of two that begin at once, with --keep %s (Z12)", async (keep) => {
    await using lan = new Lan(4);
    await (await startPair(lan, { keep })).close("old");
    for (let round = 0; round < 3; round++) {
      const outcomes = await Promise.all(lan.hosts.map((host) => lan.floating(host, "drain")));
      expect(outcomes.map(({ code }) => code).sort(), JSON.stringify(outcomes)).toEqual([0, 3]);
      await resume(lan, outcomes[0]?.code === 0 ? "lb1" : "lb2");
    }
  });

  it("leave the address to the third host", async () => {
    await using lan = new Lan(4, ["lb1", "lb2", "lb3"]);
    const traffic = await startPair(lan);
    await (await handOver(lan, "lb1")).kill("SIGINT");
    await lan.untilHeldBy("lb2");
    await handOver(lan, "lb2");
    await lan.untilHeldBy("lb3");
    await traffic.close("old");
  });
});

describe("a drain with commands", { timeout: 300_000 }, () => {
  it("works with the documented ones for BIRD, and is undone if it is killed or the peer dies (Z13)", async () => {
    await using site = new Routed(4);
    const traffic = await site.begin({});
    site.hold("lb2", true);
    await site.untilRouted("lb1", "lb2");
    expect(await site.floating("lb1", "drain")).toMatchObject(failure(3, /keepalived does not run.*mover\.drain/s));
    configure(site, "lb1", blockWith("docs/setup/floating.md", "dev lo"));
    await traffic.visit(10);
    const killed = await handOver(site, "lb1");
    await site.untilRouted("lb2", "lb2");
    await traffic.untilVisited("lb2", 20);
    await traffic.endVisits();
    await traffic.expectProgress();
    await killed.kill("SIGKILL");
    await site.untilRouted("lb1", "lb2");
    const drain = await handOver(site, "lb1");
    await site.kill("bird-lb2", "SIGKILL");
    site.sh("lb2", "ip link set eth0 down");
    await drain.prints(/has undone the drain.*no peer holds/s);
    await site.untilRouted("lb1", "lb1");
    await traffic.expectProgress();
  });

  it("takes the address back after a command that fails, or that outlives baton (Z13)", async () => {
    await using lan = new Lan(4);
    lan.move("lb1");
    await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host))]);
    const traffic = new Traffic(lan, { udp: false });
    await traffic.open("old", "lb1");
    const [address, steps] = [`${lan.address}/32 dev eth0`, `${lan.directory("lb1")}.steps`];
    const drain = `echo began >${steps}; sleep 5; ip address del ${address}; echo ended >>${steps}; exit 7`;
    configure(
      lan,
      "lb1",
      `mover: ${JSON.stringify({ drain, resume: `ip address replace ${address}; echo back >>${steps}` })}\n`,
    );
    expect(await lan.floating("lb1", "drain")).toMatchObject(failure(1, /undone.*mover.drain ended with exit code 7/s));
    expect(lan.holds("lb1")).toBe(true);
    const running = startDrain(lan, "lb1");
    await expect.poll(() => lan.sh("lb1", `cat ${steps}`), patiently).toBe("began\n");
    await running.kill("SIGKILL");
    await expect.poll(() => lan.sh("lb1", `cat ${steps}`), patiently).toBe("began\nended\nback\n");
    await traffic.close("old");
  });
});

describe("the drain at shutdown", { timeout: 300_000 }, () => {
  it("waits for UDP flows that a resting address has not counted", async () => {
    await using lan = new Lan(4);
    await (await startPair(lan, { keep: "planned" })).close("old");
    await lan.client("near").datagrams({ group: "flows", to: lan.address, count: 3, intervalMs: 100 });
    const { stdout } = await lan.baton("lb1", "drain-at-shutdown", "20s", "--now", "--directory", lan.directory("lb1"));
    expect(stdout).toContain("3 UDP flows of");
  });

  it("resets the connections although a neighbour has missed the move", async () => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan);
    lan.point("near", "lb1");
    await lan.client("near").visit(lan.address, 200);
    const outcome = await lan.baton("lb1", "drain-at-shutdown", "20s", "--now", "--directory", lan.directory("lb1"));
    expect(outcome).toMatchObject(failure(1, /a neighbour still sends/));
    await traffic.expectReset("old");
  });

  it("hands over although the host has lost its test packets while the command started", async () => {
    await using lan = new Lan(4);
    await startPair(lan);
    lan.sh("lb1", "nft 'table ip loss { chain c { type filter hook prerouting priority -500; tcp dport 9 drop; }; }'");
    await expect.poll(async () => (await lan.listed("lb1")).peers[0]?.healthy, patiently).toBe(false);
    const drain = startDrain(lan, "lb1", ["drain-at-shutdown", "5m", "--now"]);
    await drain.prints(/Draining this host/);
    lan.sh("lb1", "nft delete table ip loss");
    await drain.prints(/has taken \S+ over/);
  });

  it("cuts before its limit, and drains neither without connections nor without a peer", async () => {
    await using lan = new Lan(4);
    const traffic = await startPair(lan);
    const run = (...args: string[]) =>
      lan.baton("lb1", "drain-at-shutdown", ...args, "--directory", lan.directory("lb1"));
    const beganMs = performance.now();
    expect(await run("20s", "--now")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("62 connections were cut"),
    });
    expect(performance.now() - beganMs).toBeLessThan(20_000);
    await traffic.expectReset("old");
    await run("--after-boot");
    await lan.untilHeldBy("lb1");
    expect(await run("5m", "--now")).toMatchObject({ code: 0, stdout: expect.stringContaining("no connections here") });
    await run("--after-boot");
    await traffic.open("new", "lb1");
    lan.sh("switch", "ip link set to-lb2 nomaster");
    await expect.poll(async () => (await lan.listed("lb1")).peers[0]?.healthy, patiently).toBe(false);
    expect(await run("5m", "--now")).toMatchObject(failure(3, /no peer is healthy/));
  });
});

describe("a drain on a host that is not as expected", { timeout: 300_000 }, () => {
  it("outlasts the reload of a saved firewall, whose copy does nothing without an agent", async () => {
    await using lan = new Lan(4);
    await startPair(lan);
    await (await handOver(lan, "lb1")).kill("SIGINT");
    const saved = `${lan.directory("lb1")}.nft`;
    lan.sh("lb1", `(echo flush ruleset; nft list ruleset) >${saved} && nft -f ${saved}`);
    await expect
      .poll(() => lan.sh("lb1", "nft list table inet baton_vrrp || true"), patiently)
      .toContain("chain output  {");
    await lan.untilHeldBy("lb2");
    await lan.kill("agent-lb1", "SIGKILL");
    lan.sh("lb1", `nft -f ${saved}`);
    await expect.poll(() => lan.holds("lb1") && !lan.holds("lb2"), patiently).toBe(true);
  });

  it("refuses to move an address that baton lacks, and at shutdown leaves out one without a peer", async () => {
    await using lan = new Lan(4);
    await startPair(lan, { more: "virtual_ipaddress_excluded {\n10.0.1.101/24\n}" });
    lan.start("extra", "lb1", process.execPath, "-e", 'net.createServer().listen(443, () => console.log("ready"))');
    await expect.poll(() => lan.log("extra"), patiently).toContain("ready");
    lan.start("visitor", "near", process.execPath, "-e", 'net.connect(443, "10.0.1.101", () => console.log("open"))');
    await expect.poll(() => lan.log("visitor"), patiently).toContain("open");
    expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /also moves 10.0.1.101,/));
    await lan.floating("lb1", "add", "10.0.1.101", "--peer", "10.0.1.12");
    await expect.poll(async () => (await lan.listed("lb1")).peers[0]?.healthy, patiently).toBe(true);
    expect(
      await lan.baton("lb1", "drain-at-shutdown", "15s", "--now", "--directory", lan.directory("lb1")),
    ).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("has taken 10.0.1.100 over"),
      stderr: expect.stringContaining("10.0.1.101 has no healthy peer"),
    });
  });

  it("is undone if the peer has the address but no BGP session", async () => {
    await using site = new Routed(4);
    await site.begin({});
    await site.kill("bird-lb2", "SIGKILL");
    site.hold("lb2", true);
    configure(site, "lb1", blockWith("docs/setup/floating.md", "dev lo"));
    expect(await site.floating("lb1", "drain")).toMatchObject(failure(3, /does not listen at tcp\/179/));
    const drained = await site.floating("lb1", "drain", "--ignore-ports", "tcp/179");
    expect(drained).toMatchObject(failure(1, /has undone.*no client's packet/s));
    await site.untilRouted("lb1", "lb1");
  });

  it("is undone when the last address is removed", async () => {
    await using lan = new Lan(4);
    lan.move("lb2");
    await lan.install();
    const ban = `${lan.directory("lb1")}.ban`;
    configure(lan, "lb1", `mover: { drain: touch ${ban}, resume: rm -f ${ban} }\n`);
    await lan.floating("lb1", "drain");
    expect(existsSync(ban)).toBe(true);
    await lan.kill("agent-lb1", "SIGTERM");
    expect(await lan.floating("lb1", "rm", lan.address, "--force")).toMatchObject({ code: 0 });
    expect(existsSync(ban)).toBe(false);
  });
});
