/** Which servers of a draining host have clients at its own addresses. */
import { expect, it } from "vitest";
import type { OtherServer } from "../../../src/core/api/drain.ts";
import { type Host, Topology } from "../../support/topology.ts";

const [own, floating] = ["10.0.1.11", "10.0.1.100"];

/** Runs lines of JavaScript until the test ends, and returns when they have all been awaited. */
async function start(host: Host, name: string, lines: string): Promise<void> {
  const script = `process.title = "${name}";
    const listen = (port, onClient) => events.once(net.createServer(onClient).listen(port), "listening");
    const connect = (port, host = "${own}") => events.once(net.connect(port, host), "connect");
    setInterval(() => {}, 1000); (async () => { ${lines}; console.log("ready") })()`;
  host.start(name, [process.execPath, "-e", script]);
  await expect.poll(() => host.log(name), { timeout: 30_000 }).toContain("ready");
}

it("names servers with clients from other hosts, and leaves out logins, baton, scans and the drain's own (V39)", async () => {
  await using topology = new Topology("other-servers");
  const [host, peer, container] = [topology.host("host"), topology.host("peer"), topology.host("container")];
  host.connect("eth0", `${own}/24`, peer, "eth0", "10.0.1.12/24");
  host.connect("docker0", "172.17.0.1/16", container, "eth0", "172.17.0.2/16");
  container.ip("route add default via 172.17.0.1");
  host.sh(`ip address add ${floating}/32 dev eth0; sysctl -qw net.ipv4.ip_forward=1
    nft 'table ip nat { chain pre { type nat hook prerouting priority -100; tcp dport 8082 dnat to 172.17.0.2:80; }; }'`);
  const ports = { open: 8080, short: 8081, published: 8082, local: 8083, scanned: 8084, moved: 80, udp: 53 };
  await Promise.all([
    start(container, "boxed", "await listen(80)"),
    start(host, "sshd", "await listen(2222)"),
    start(
      host,
      "backend",
      `for (const port of [22, 7400, ${ports.open}, ${ports.local}, ${ports.moved}]) await listen(port);
      for (const port of [${ports.short}, ${ports.scanned}]) await listen(port, (client) => client.end());
      const udp = dgram.createSocket("udp4").on("message", (_, from) => udp.send("a", from.port, from.address));
      await events.once(udp.bind(${ports.udp}), "listening");
      await connect(${ports.local})`,
    ),
  ]);
  await start(
    peer,
    "clients",
    `for (const port of [22, 2222, 7400, ${ports.open}, ${ports.open}, ${ports.published}]) await connect(port);
    await connect(${ports.moved}, "${floating}");
    for (const port of [${ports.scanned}, ${ports.short}, ${ports.short}, ${ports.short}])
      await events.once(net.connect(port, "${own}").resume(), "close");
    const udp = dgram.createSocket("udp4");
    udp.send("q", ${ports.udp}, "${own}");
    await events.once(udp, "message")`,
  );
  const found = await host.script<OtherServer[]>("other-servers.script.ts", floating);
  expect(found.map(({ program, port, connections }) => `${program} ${port} ${connections}`).sort()).toEqual([
    "backend tcp/8080 2",
    "backend tcp/8081 0",
    "backend udp/53 1",
    "boxed tcp/8082 1",
  ]);
});
