/** A floating address that is moved with `ip`, under live connections. */
import { expect, it } from "vitest";
import { Http3 } from "../../../services/lab/traffic/http3.ts";
import { until } from "../lab-fixture.ts";
import { Lan } from "./lan.ts";
import { baton, withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

export async function started(lan: Lan, from?: string[]): Promise<Traffic> {
  lan.move("lb1");
  await Promise.all([lan.install(), ...lan.hosts.map((host) => lan.serve(host, { bound: true }))]);
  const traffic = new Traffic(lan, from && { from, udp: false });
  await traffic.open("old", "lb1");
  return traffic;
}

export const handed = (lan: Lan, host: string) =>
  [...lan.sh(host, "nft list counters").matchAll(/packets (\d+)/g)].reduce(
    (sum, [, packets]) => sum + Number(packets),
    0,
  );

/** Sends a datagram that needs three fragments for each line of input, and prints who answers. */
const largeDatagram = (address: string) => `
const socket = require("node:dgram").createSocket("${address.includes(":") ? "udp6" : "udp4"}");
socket.on("message", (data) => { console.log(String(data).slice(0, 3), data.length); process.exit(0); });
socket.bind(20000, () => setInterval(() => socket.send("x".repeat(4000), 7003, "${address}"), 200));`;

export function describeMoves(family: 4 | 6): void {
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
    const patient = ["--deadline=1ms", "--on-deadline=wait", "--directory", lan.directory("lb1")];
    lan.start("wait", "lb1", baton, "floating", "wait", ...patient);
    await until("the deadline", withinMs, () => lan.log("wait").includes("goes on waiting"));
    lan.signal("reader", "SIGUSR2");
    await until("the end", withinMs, () => lan.log("reader") !== "");
    expect(lan.log("reader").trim()).toBe("read 1000000 false");
    await until("the end of the wait", withinMs, () => lan.log("wait").includes("This host is free."));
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
}
