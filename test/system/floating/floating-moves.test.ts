/** A floating address that is moved with `ip`, under live connections. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { Http3 } from "../../../services/lab/traffic/http3.ts";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

async function started(lan: Lan, from?: string[]): Promise<Traffic> {
  lan.move("lb1");
  await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  const traffic = new Traffic(lan, from && { from, udp: false });
  await traffic.open("old", "lb1");
  return traffic;
}

const handed = (lan: Lan, host: string) =>
  [...lan.sh(host, "nft list counters").matchAll(/packets (\d+)/g)].reduce(
    (sum, [, packets]) => sum + Number(packets),
    0,
  );

/** Sends a datagram that needs three fragments for each line of input, and prints who answers. */
const largeDatagram = (address: string) => `
const socket = require("node:dgram").createSocket("${address.includes(":") ? "udp6" : "udp4"}");
socket.on("message", (data) => { console.log(String(data).slice(0, 3), data.length); process.exit(0); });
socket.bind(20000, () => setInterval(() => socket.send("x".repeat(4000), 7003, "${address}"), 200));`;

describe.each([4, 6] as const)("a floating IPv%i address", { timeout: 180_000 }, (family) => {
  it("keeps the connections of three hosts, also for neighbours that miss the move (Z1, Z2, Z3)", async () => {
    await using lan = new Lan(family, ["lb1", "lb2", "lb3"]);
    const traffic = await started(lan);
    const large = async () => (await lan.run("far", process.execPath, "-e", largeDatagram(lan.address))).stdout.trim();
    expect(await large()).toBe("lb1 4004");
    lan.move("lb2", ["near"]);
    await traffic.open("second", "lb2");
    lan.move("lb3", ["router"]);
    await traffic.open("third", "lb3");
    expect(await large()).toBe("lb1 4004");

    lan.sh("router", `ip route add ${lan.at(2, 2)} dev eth1 mtu lock 1300`);
    const download = lan.client("far");
    lan.move("lb1");
    await download.open({ group: "down", kind: "download", to: lan.address, count: 1, bytesPerSecond: 200_000 });
    lan.move("lb3");
    lan.sh("router", `ip route replace ${lan.at(2, 2)} dev eth1 mtu lock 1280`);
    await until("lb1 to learn the path's MTU", withinMs, () =>
      lan.sh("lb1", `ss -Hti sport = :8080`).includes("pmtu:1280"),
    );
    for (const group of ["old", "second", "third"]) await traffic.close(group);
    expect(lan.sh("lb3", "cat /proc/sys/net/netfilter/nf_conntrack_count").trim()).toBe("0");
  });

  it("keeps the connections that the hosts themselves have opened to it (Z1)", async () => {
    await using lan = new Lan(family);
    const traffic = await started(lan, ["lb1", "lb2"]);
    lan.move("lb2");
    await traffic.open("new", "lb2");
    lan.move("lb1");
    for (const group of ["old", "new"]) await traffic.close(group);
  });

  it("keeps the connections that a host opens from it, before the move and after it (Z1)", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    // With the same range, the hosts would choose the same port in some runs. The next test has that case.
    for (const [host, ports] of Object.entries({ lb1: "32768 46999", lb2: "47000 60999" })) {
      lan.firewall(host);
      lan.sh(host, `sysctl -qw net.ipv4.ip_nonlocal_bind=1 net.ipv4.ip_local_port_range='${ports}'`);
    }
    await Promise.all([lan.install(), lan.serve("far")]);
    const [first, second] = lan.hosts.map((host) => new Traffic(lan, { from: [host], outside: lan.at(2, 2) }));
    await first?.open("before", "far");
    lan.move("lb2");
    await first?.open("after", "far");
    await second?.open("holder", "far");
    lan.move("lb1");
    await second?.close("holder");
    for (const group of ["before", "after"]) await first?.close(group);
  });

  it("lets the holder connect from a port that the old holder uses towards the same server (Z1)", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    await Promise.all([lan.install(), lan.serve("far")]);
    const ends = { host: lan.at(2, 2), port: 7000, localAddress: lan.address, localPort: 20000 };
    const connect = `require("node:net").connect(${JSON.stringify(ends)}, () => console.log("connected")).resume()`;
    for (const host of lan.hosts) {
      lan.move(host);
      lan.start(`client-${host}`, host, process.execPath, "-e", connect);
      await until(`${host} to connect`, withinMs, () => lan.log(`client-${host}`).includes("connected"));
    }
    expect(lan.sh("far", "ss -Htn state established dport = :20000").trim().split("\n")).toHaveLength(1);
  });

  it("keeps the flows of a QUIC server that listens on all addresses (Z1)", async () => {
    await using lan = new Lan(family);
    await using http3 = new Http3(200);
    lan.move("lb1");
    await Promise.all([lan.install(), ...lan.hosts.map((host) => http3.serve(lan.inside(host), host))]);
    const download = () => http3.download(lan.inside("far"), lan.address);
    const old = await download();
    lan.move("lb2");
    const fresh = await download();
    await old.finish();
    lan.move("lb1");
    await fresh.finish();
    expect([old, fresh]).toMatchObject(lan.hosts.map((server) => ({ server, state: "closed" })));
  });

  it("delivers what a server has written before it closed its socket (Z1)", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    await lan.install();
    const listen = (then: string) =>
      `require("node:net").createServer((socket) => { ${then} }).listen(6000, "${lan.address}")`;
    for (const host of lan.hosts) {
      lan.sh(
        host,
        "sysctl -qw net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1 net.ipv4.tcp_wmem='4096 4000000 4000000'",
      );
      lan.start(
        `server-${host}`,
        host,
        process.execPath,
        "-e",
        listen("socket.write(Buffer.alloc(1e6), () => socket.destroy())"),
      );
      await until("the listener", withinMs, () => lan.sh(host, "ss -Hltn").includes(":6000"));
    }
    const slow = `let bytes = 0; const socket = require("node:net").connect(6000, "${lan.address}").pause();
process.on("SIGUSR2", () => socket.on("data", (data) => { bytes += data.length; }).resume());
socket.on("close", (failed) => { console.log("read", bytes, failed); process.exit(0); }).on("error", () => {}); setInterval(() => {}, 1000);`;
    lan.start("reader", "near", process.execPath, "-e", slow);
    await until("the socket to close", withinMs, () => lan.sh("lb1", "ss -Htn state fin-wait-1") !== "");
    lan.move("lb2");
    lan.signal("reader", "SIGUSR2");
    await until("the end", withinMs, () => lan.log("reader") !== "");
    expect(lan.log("reader").trim()).toBe("read 1000000 false");
    expect(await lan.floating("lb1", "wait", "--deadline", "30s")).toMatchObject({ code: 0 });
  });

  it("keeps the connections of containers behind the hosts' NAT (Z1)", async () => {
    await using lan = new Lan(family);
    const ip = family === 4 ? "ip" : "ip6";
    for (const host of lan.hosts) {
      lan.add(`in-${host}`);
      lan.behind(host, `in-${host}`, 9);
      const published = `fib daddr type local th dport 7000-7003 dnat to ${lan.at(9, 2)}`;
      lan.sh(host, `nft 'table ${ip} nat { chain c { type nat hook prerouting priority dstnat; ${published}; }; }'`);
      await lan.serve(`in-${host}`, { name: host });
    }
    lan.move("lb1");
    await lan.install();
    const traffic = new Traffic(lan);
    await traffic.open("old", "lb1");
    lan.move("lb2");
    await traffic.open("new", "lb2");
    expect((await lan.listed("lb1")).connectionsHere).toBe(2 * (31 + 3));
    lan.move("lb1");
    for (const group of ["old", "new"]) await traffic.close(group);
  });
});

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
      lan.run(host, process.execPath, join(import.meta.dirname, "../forget-connections.ts"), lan.address);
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
    lan.move("lb1");
    await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
    const client = lan.client("near");
    await client.open({ group: "idle", kind: "echo", to: lan.address, count: 1, fromPort: 20_000 });
    lan.move("lb2");
    const count = "chain input { type filter hook input priority 0; tcp flags & rst == rst counter; }";
    lan.sh("near", `nft 'table ip resets { ${count}; }'`);
    const flood = join(import.meta.dirname, "../floating/flood.ts");
    lan.start("flood", "near", process.execPath, flood, lan.own("near"), "20000", lan.address, "7000");
    await until("the flood", withinMs, () => handed(lan, "lb2") > 10_000);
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
