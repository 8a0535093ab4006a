/** The variants of test/system/floating/floating-moves.test.ts. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { Lan } from "../../system/floating/lan.ts";
import { describeMoves, handed, started } from "../../system/floating/moves.ts";
import { withinMs } from "../../system/floating/site.ts";
import { Traffic } from "../../system/floating/traffic.ts";
import { until } from "../../system/lab-fixture.ts";
import { expectWhole } from "../../system/live-remap.ts";

/** lb2 holds the address, and gets a flood of packets for a connection of lb1. `near` counts the resets. */
async function floodNewHolder(lan: Lan) {
  lan.move("lb1");
  await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  const client = lan.client("near");
  await client.open({ group: "idle", kind: "echo", to: lan.address, count: 1, fromPort: 20_000 });
  lan.move("lb2");
  const count = "chain input { type filter hook input priority 0; tcp flags & rst == rst counter; }";
  lan.sh("near", `nft 'table ip resets { ${count}; }'`);
  const flood = join(import.meta.dirname, "../../system/floating/flood.ts");
  lan.start("flood", "near", process.execPath, flood, lan.own("near"), "20000", lan.address, "7000");
  await until("the flood", withinMs, () => handed(lan, "lb2") > 10_000);
  return client;
}

describe("a floating IPv6 address", { timeout: 180_000 }, () => describeMoves(6));

describe("a floating address", { timeout: 180_000 }, () => {
  it("keeps connections while several hosts hold it and neighbours change between them (Z1, Z3)", async () => {
    await using lan = new Lan(4, ["lb1", "lb2", "lb3"]);
    const traffic = await started(lan);
    for (const host of ["lb2", "lb3"]) {
      lan.sh(host, `ip address add ${lan.address}/32 dev lo`);
      for (const neighbour of ["near", "router"]) lan.point(neighbour, host);
      await traffic.open(host, host);
    }
    for (const neighbour of ["near", "router"]) lan.point(neighbour, "lb1");
    for (const group of ["old", "lb2", "lb3"]) await traffic.close(group);
  });

  it("keeps connections whose ports an earlier connection at the other host had (Z1)", async () => {
    await using lan = new Lan(4);
    for (const host of lan.hosts) lan.firewall(host);
    await started(lan, []);
    const client = lan.client("near");
    for (const [round, host] of ["lb1", "lb2", "lb1", "lb2"].entries()) {
      const group = `round ${round}`;
      await client.open({ group, kind: "echo", to: lan.address, count: 50, fromPort: 20_000 });
      lan.move(host === "lb1" ? "lb2" : "lb1");
      for (const kind of await client.ping(group)) expectWhole(kind, "open", host);
      await client.reset(group);
    }
  });

  it("opens connections all the time while it moves, and tracks none of them (Z2)", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan);
    await traffic.visit(5);
    for (const host of ["lb2", "lb1", "lb2", "lb1"]) {
      lan.move(host);
      await traffic.untilVisited(host, 100);
    }
    await traffic.endVisits();
    // A table that gets no entries can't fill up, so it can't drop a packet.
    for (const host of lan.hosts) expect(lan.sh(host, "sysctl -n net.netfilter.nf_conntrack_count")).toBe("0\n");
    await traffic.close("old");
  });

  it("completes handshakes at the new holder if the old one's answer was lost (Z2)", async () => {
    await using lan = new Lan(4);
    await started(lan, []);
    const [client, count] = [lan.client("far"), 20];
    const synAck = "tcp sport 7000 tcp flags & syn == syn";
    const lose = (hosts: readonly string[]) => {
      const rules = hosts.map((host) => `iifname "to-${host}" ${synAck} drop;`).join(" ");
      const chain = `chain c { type filter hook forward priority 0; ${rules} }`;
      lan.sh("switch", `nft 'add table bridge loss; flush table bridge loss; table bridge loss { ${chain}; }'`);
    };
    const untilHalfOpen = (host: string, sockets: number) =>
      until(
        `handshakes at ${host}`,
        withinMs,
        () => Number(lan.sh(host, "ss -Htn state syn-recv | wc -l")) === sockets,
      );
    // lb1 gives up after 7 s.
    lan.sh("lb1", "sysctl -qw net.ipv4.tcp_synack_retries=2");
    lose(lan.hosts);
    const opening = client.open({ group: "new", kind: "echo", to: lan.address, count, timeoutMs: withinMs });
    await untilHalfOpen("lb1", count);
    lan.move("lb2");
    // The client repeats its SYN to lb2. If it acknowledged lb1's repeated answer, lb2 would reset the connection.
    lose(["lb2"]);
    await untilHalfOpen("lb1", 0);
    for (const { states } of (await client.report()).kinds) expect(states).toEqual({ connecting: count });
    await untilHalfOpen("lb2", count);
    lose([]);
    await opening;
    for (const kind of await client.close("new")) expectWhole(kind, "closed", "lb2");
  });

  it("completes handshakes at the old holder if the client's last acknowledgement was lost (Z1)", async () => {
    await using lan = new Lan(4);
    await started(lan, []);
    const [client, count] = [lan.client("far"), 5];
    lan.sh("far", "nft 'table ip loss { chain c { type filter hook output priority 0; tcp flags == ack drop; }; }'");
    // The server speaks first, so an idle client sends nothing more.
    const opening = client.open({ group: "new", kind: "echo", to: lan.address, count, timeoutMs: withinMs });
    await until("the handshakes", withinMs, () => Number(lan.sh("far", "ss -Htn state established | wc -l")) === count);
    lan.move("lb2");
    lan.sh("far", "nft flush ruleset");
    await opening;
    for (const kind of await client.close("new")) expectWhole(kind, "closed", "lb1");
  });

  it("keeps connections that the hosts exempt from connection tracking (Z1)", async () => {
    await using lan = new Lan(4);
    for (const host of lan.hosts) {
      lan.firewall(host);
      const exempt = (hook: string, port: string) =>
        `chain ${hook} { type filter hook ${hook} priority raw; th ${port} 7000-7003 notrack; }`;
      lan.sh(host, `nft 'table inet raw { ${exempt("prerouting", "dport")}; ${exempt("output", "sport")}; }'`);
    }
    const traffic = await started(lan);
    lan.move("lb2");
    await traffic.open("new", "lb2");
    lan.move("lb1");
    for (const group of ["old", "new"]) await traffic.close(group);
  });

  it("keeps connections that are older than baton's rules, and that a firewall has forgotten (Z1)", async () => {
    await using lan = new Lan(4);
    lan.move("lb1");
    for (const host of lan.hosts) lan.firewall(host);
    await Promise.all(lan.hosts.map((host) => lan.serve(host, { bound: true })));
    const traffic = new Traffic(lan);
    await traffic.open("old", "lb1");
    await lan.install();
    lan.move("lb2");
    await traffic.expectProgress();
    const forget = (host: string) =>
      lan.run(host, process.execPath, join(import.meta.dirname, "../../system/forget-connections.ts"), lan.address);
    const [owner] = await Promise.all(lan.hosts.map(forget));
    expect(JSON.parse(owner?.stdout ?? "").forgotten).toBeGreaterThanOrEqual(2 * 31);
    await traffic.close("old");
  });

  it("keeps connections when agents are killed and rules are flushed (Z5)", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan);
    for (const host of lan.hosts) await lan.kill(`agent-${host}`, "SIGKILL");
    await until(
      "the last reports to expire",
      withinMs,
      async () => (await lan.listed("lb1")).peers[0]?.role === "busy",
    );
    lan.move("lb2");
    await traffic.open("new", "lb2");
    for (const host of lan.hosts) lan.startAgent(host);
    for (const host of lan.hosts) await lan.untilHealthy(host);
    await traffic.close("old");
    const tcp = new Traffic(lan, { udp: false });
    await traffic.close("new");
    await tcp.open("tcp", "lb2");
    lan.move("lb1");
    for (const host of ["lb1", "lb2", "lb1"]) {
      lan.sh(host, "nft flush ruleset; ip rule del table 7000; ip link del baton-floating");
      await until("the rules", withinMs, () => lan.sh(host, "nft list tables").includes("baton_floating"));
      await tcp.expectProgress();
    }
    await tcp.close("tcp");
    for (const host of lan.hosts) expect(lan.log(`agent-${host}`)).toContain("UDP flows of a drain may have moved");
  });

  it("sends no reset for a packet that arrives while the agent restores the rules (Z5)", async () => {
    await using lan = new Lan(4);
    const client = await floodNewHolder(lan);
    for (let flushes = 0; flushes < 200; flushes++) {
      lan.sh("lb2", "nft flush ruleset");
      await until("the rules", withinMs, () => lan.sh("lb2", "nft list tables").includes("table ip baton_floating\n"));
      expect(lan.sh("near", "nft list table ip resets"), `after flush ${flushes}`).toContain("counter packets 0 ");
    }
    // The old holder loses its source route while its agent writes the rules.
    for (let delayMs = 0; delayMs < 100; delayMs += 10) {
      lan.sh("lb1", `nft flush ruleset; sleep ${delayMs / 1_000}; ip link del baton-floating`);
      const isWhole = () =>
        /table ip baton_floating\n.*baton-floating/s.test(lan.sh("lb1", "nft list tables; ip link"));
      await until("the rules and the device", withinMs, isWhole);
      expect(lan.sh("near", "nft list table ip resets"), `after ${delayMs} ms`).toContain("counter packets 0 ");
    }
    for (const kind of await client.ping("idle")) expectWhole(kind, "open", "lb1");
  });

  it("sends no reset for a packet that stays in the kernel until the rules are restored (Z5)", async () => {
    await using lan = new Lan(4);
    const client = await floodNewHolder(lan);
    // A hypervisor can stop a processor in the middle of a packet. A million rules delay each packet in the same way.
    const chains = [
      `chain c { ${"counter; ".repeat(100)} }`,
      `chain b { ${"jump c; ".repeat(100)} }`,
      `chain a { ${"jump b; ".repeat(100)} }`,
      "chain input { type filter hook input priority 0; tcp sport 20000 jump a; }",
    ];
    lan.sh("lb2", `nft 'table ip slow { ${chains.join("; ")}; }'`);
    for (let removals = 0; removals < 40; removals++) {
      lan.sh("lb2", "nft delete table ip baton_floating");
      await until("the rules", withinMs, () => lan.sh("lb2", "nft list tables").includes("table ip baton_floating\n"));
      await until("the flood", withinMs, () => handed(lan, "lb2") > 1_000);
      expect(lan.sh("near", "nft list table ip resets"), `after removal ${removals}`).toContain("counter packets 0 ");
    }
    for (const kind of await client.ping("idle")) expectWhole(kind, "open", "lb1");
  });

  it("does not report damage when another program changes only its own table during a move", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan);
    const changes = "while nft 'add table ip other; delete table ip other'; do :; done";
    for (const host of lan.hosts) lan.start(`changes-${host}`, host, "sh", "-c", changes);
    lan.move("lb2");
    await until("the agent to write its rules again", withinMs, () =>
      lan.log("agent-lb2").includes("another program changed"),
    );
    await traffic.close("old");
    for (const host of lan.hosts) expect(lan.log(`agent-${host}`)).not.toContain("changed baton's rules");
  });

  it("does not depend on an idle peer, and resets the clients of a dead one (Z4)", async () => {
    await using lan = new Lan(4);
    const traffic = await started(lan);
    await until("lb2 to report", withinMs, async () => (await lan.listed("lb1")).peers[0]?.role === "idle");
    const before = handed(lan, "lb1");
    lan.sh("switch", "ip link set to-lb2 nomaster");
    const client = lan.client("near");
    await client.datagrams({ group: "udp", to: lan.address, count: 40, intervalMs: 200, apartMs: 100 });
    await until("all flows", withinMs, async () => (await client.collect("udp", { end: false })).servers["lb1"] === 40);
    expect((await client.collect("udp", { end: true })).lostAtMs).toEqual([]);
    expect(handed(lan, "lb1")).toBe(before);

    lan.sh("switch", "ip link set to-lb2 master br0");
    await lan.untilHealthy("lb2");
    lan.sh("switch", "ip link set to-lb1 nomaster");
    lan.move("lb2");
    await traffic.expectReset("old");
  });
});
