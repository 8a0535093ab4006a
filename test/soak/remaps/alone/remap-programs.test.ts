/**
 * Real programs that use UDP, before, during and after a remap (SPEC U1, U2, U4, U5, U6): name servers, a VPN, a phone
 * call, a stream of datagrams, and HTTP/3. `bin/setup soak` installs them.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runCommand } from "../../../../services/lab/command.ts";
import { formatEndpoint } from "../../../../src/runtime/endpoint.ts";
import { addressesOf, LabFixture, until } from "../../../system/lab-fixture.ts";
import { inFull } from "../../extent.ts";
import { Program } from "../../program.ts";

const client = "client1";
const instances = { "vm-a": "192.0.2.1", "vm-b": "192.0.2.2" } as const;
/** How long the clients run. The remap must reach its drain meanwhile. */
const runSeconds = 25;
const rtpPort = 6_000;
/** The second socket of the client that runs with this group id gets another address. */
const roamingGroup = 4_242;

/** Asks every 20 ms until its input ends, then prints the answers, each once if it was repeated. */
const askingScript = `
const { Resolver } = require("node:dns").promises;
const resolver = new Resolver({ tries: 1, timeout: 3000 });
resolver.setServers([process.argv[1]]);
const questions = [];
const timer = setInterval(() => questions.push(resolver.resolve4("who.test").then(([a]) => a, (e) => e.code)), 20);
process.stdin.resume().on("end", async () => {
  clearInterval(timer);
  const answers = await Promise.all(questions);
  console.log(JSON.stringify(answers.filter((answer, index) => answer !== answers[index - 1])));
});`;

describe.each(["ipv4", ...inFull("ipv6")] as const)("programs that use UDP over %s", (family) => {
  const { clientAddress, publicAddress, privateOf } = addressesOf[family];
  const directory = mkdtempSync(join(tmpdir(), "baton-programs-"));
  const programs: Program[] = [];
  let fixture: LabFixture;
  const clients = new Map<string, Program>();

  const run = (host: string, ...command: readonly string[]): Program => {
    const program = new Program(fixture, host, command, join(directory, host));
    programs.push(program);
    return program;
  };
  const http3 = (name: string, ...options: readonly string[]): Program => {
    const to = join(directory, client, name);
    mkdirSync(to);
    const quiet = ["-q", "--no-http-dump", "--no-quic-dump", "--exit-on-all-streams-close", "--timeout=60s"];
    const target = [publicAddress, "443", "https://localhost/who"];
    const group = name === "roaming" ? ["setpriv", `--regid=${roamingGroup}`, "--clear-groups"] : [];
    return run(
      client,
      ...group,
      "gtlsclient",
      ...quiet,
      ...options,
      `--download=${to}`,
      `--qlog-file=${to}/qlog`,
      ...target,
    );
  };
  const received = (name: string): string => readFileSync(join(directory, client, name, "who"), "utf8");
  /** The source also gets a client that has an old flow's port (U1), or whose server at the target has exited (U4). */
  const expectAtTarget = async (name: string): Promise<void> => {
    const state = await fixture.exec("vm-b", "sh", "-c", "ss -lnu; nft list sets");
    expect(received(name), `${state}\n${fixture.logs()}`).toBe("vm-b\n");
  };
  /** From the first packet of the request's stream to the last one, by the client's log. */
  const requestMs = (name: string): number => {
    const log = readFileSync(join(directory, client, name, "qlog"), "utf8");
    const times = [...log.matchAll(/"time":(\d+).*"frame_type":"stream","stream_id":0,/g)].map(([, time]) =>
      Number(time),
    );
    expect(times.length).toBeGreaterThan(1);
    return Math.max(...times) - Math.min(...times);
  };
  const result = async (name: string): Promise<string> => {
    const program = clients.get(name);
    expect(await program?.ended(), `${name}: ${program?.output} ${program?.errors}`).toBe(0);
    return program?.output ?? "";
  };

  beforeAll(async () => {
    fixture = await LabFixture.start("programs", { family });
    for (const host of [client, ...Object.keys(instances)]) mkdirSync(join(directory, host));
    await prepareFiles(directory, publicAddress);
    for (const host of ["vm-a", "vm-b"] as const) startServers(run, host, privateOf[host], instances[host]);
    await until("the servers to listen", 30_000, async () => {
      const sockets = await Promise.all(Object.keys(instances).map((host) => fixture.exec(host, "ss", "-Hlnu")));
      return sockets.every((text) => [":53 ", ":443 ", ":1194 ", ":5060 "].every((port) => text.includes(port)));
    });
    await fixture.nft(client, countRtp);
    const otherAddress = `${clientAddress}9`;
    const unpreferred = family === "ipv6" ? ["nodad", "preferred_lft", "0"] : [];
    await fixture.exec(client, "ip", "addr", "add", otherAddress, "dev", "eth0", ...unpreferred);
    await fixture.nft(client, roamTo(otherAddress));
    clients.set(
      "vpn",
      run(client, "openvpn", ...vpn("10.9.0.2", "10.9.0.1"), "--nobind", "--remote", publicAddress, "1194"),
    );
    await until("the VPN", 30_000, async () =>
      fixture.exec(client, "ping", "-c1", "-W1", "10.9.0.1").then(
        () => true,
        () => false,
      ),
    );
    clients.set("ping", run(client, "ping", "-q", "-i0.05", `-c${runSeconds * 20}`, "10.9.0.1"));
    clients.set("dns", run(client, process.execPath, "-e", askingScript, publicAddress));
    clients.set("stream", run(client, "iperf3", "-J", "-u", "-b2M", "-l200", `-t${runSeconds}`, "-c", publicAddress));
    const ends = ["-i", clientAddress, "-mi", clientAddress, "-mp", "7000"];
    const call = [
      "-sf",
      "uac.xml",
      "-m",
      "1",
      "-nostdin",
      "-d",
      `${runSeconds * 1_000}`,
      formatEndpoint(publicAddress, 5_060),
    ];
    clients.set("call", run(client, "sipp", ...ends, ...call));
    clients.set("http3", http3("http3", `--delay-stream=${runSeconds}s`));
    const moving = [`--change-local-addr=${runSeconds - 3}s`, "--nat-rebinding", `--delay-stream=${runSeconds}s`];
    clients.set("moving", http3("moving", ...moving));
    clients.set("roaming", http3("roaming", ...moving));
    const beganMs = performance.now();
    await fixture.remap("vm-b", "draining");
    expect(performance.now() - beganMs, "the remap took too long for this test").toBeLessThan((runSeconds - 4) * 1_000);
  });

  afterAll(async () => {
    await Promise.all(programs.map((program) => program.stop()));
    await fixture?.[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  it("DNS: every question is answered, first by the source, from the flip on by the target", async () => {
    clients.get("dns")?.child.stdin?.end();
    expect(JSON.parse(await result("dns"))).toEqual(Object.values(instances));
  });

  it("HTTP/3: a new connection is served by the target", async () => {
    clients.set("new", http3("new"));
    await result("new");
    await expectAtTarget("new");
  });

  it("OpenVPN: the tunnel stays at its server and loses no packet", async () => {
    expect(await result("ping")).toMatch(/ 0% packet loss/);
  });

  it("iperf3: a stream of datagrams stays at its server and loses none on the way", async () => {
    const { end } = JSON.parse(await result("stream")) as { end: { sum: { packets: number; lost_packets: number } } };
    expect(end.sum.packets).toBeGreaterThan(1_000);
    // The server's socket overflows if the server gets no processor for a moment. Those datagrams have arrived.
    const counter = family === "ipv4" ? "UdpRcvbufErrors" : "Udp6RcvbufErrors";
    const overflows = /Errors\s+(\d+)/.exec(await fixture.exec("vm-a", "nstat", "-asz", counter))?.[1];
    expect(end.sum.lost_packets).toBe(Number(overflows));
  });

  it("SIP and RTP: a phone call continues, and its sound returns", async () => {
    await result("call");
    const counters = await fixture.nft(client, "list counters table inet rtp");
    const [returned = 0, sent = 0] = [...counters.matchAll(/packets (\d+)/g)].map(([, count]) => Number(count));
    expect(sent).toBeGreaterThan(runSeconds * 20);
    expect(sent - returned).toBeLessThanOrEqual(2);
  });

  it("HTTP/3: an open connection stays at the source", async () => {
    await result("http3");
    expect(received("http3")).toBe("vm-a\n");
  });

  it("HTTP/3: an open connection stays at the source even if the client's port changes", async () => {
    await result("moving");
    expect(received("moving")).toBe("vm-a\n");
  });

  it("HTTP/3: an open connection stays at the source even if the client's address changes", async () => {
    await result("roaming");
    expect(received("roaming")).toBe("vm-a\n");
    expect(await fixture.nft(client, "list table inet roaming")).toContain("counter packets 1 ");
  });

  it("HTTP/3: a connection of the target continues after a pause if the client's port changes", async () => {
    const request = async (name: string, ...options: readonly string[]): Promise<number> => {
      clients.set(name, http3(name, "--delay-stream=1s", ...options));
      await result(name);
      await expectAtTarget(name);
      return requestMs(name);
    };
    const times = {
      source: { samePort: requestMs("http3"), newPort: requestMs("moving") },
      target: {
        samePort: await request("steady"),
        newPort: await request("rebinding", "--change-local-addr=900ms", "--nat-rebinding"),
      },
    };
    console.log(`${family}, milliseconds for an HTTP/3 request: ${JSON.stringify(times)}`);
    expect(times.source.newPort).toBeLessThan(1_000);
    expect(times.target.newPort).toBeLessThan(5_000);
  });
});

/** Counts the sound that the client gets back and sends, in this order. */
const countRtp = `
add table inet rtp
add counter inet rtp returned
add counter inet rtp sent
add chain inet rtp input { type filter hook input priority 0; }
add chain inet rtp output { type filter hook output priority 0; }
add rule inet rtp input udp sport ${rtpPort} counter name returned
add rule inet rtp output udp dport ${rtpPort} counter name sent`;

function roamTo(address: string): string {
  const translation = `snat ${address.includes(":") ? "ip6" : "ip"} to ${address}`;
  return `
add table inet roaming
add chain inet roaming output { type nat hook postrouting priority srcnat; }
add rule inet roaming output udp dport 443 meta skgid ${roamingGroup} numgen inc mod 2 == 1 counter ${translation}`;
}

function vpn(local: string, remote: string): string[] {
  return ["--dev", "tun7", "--secret", "key", "--cipher", "AES-256-CBC", "--ifconfig", local, remote];
}

/** The instances have different VPN keys, so that one can't answer for the other. */
async function prepareFiles(directory: string, publicAddress: string): Promise<void> {
  const at = (...names: readonly string[]) => join(directory, ...names);
  const certificate = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];
  const uas = await runCommand("sh", ["-c", "sipp -sd uas 2>/dev/null; true"]);
  const uac = await runCommand("sh", ["-c", "sipp -sd uac 2>/dev/null; true"]);
  for (const host of Object.keys(instances)) {
    const files = ["-keyout", at(host, "tls.key"), "-out", at(host, "tls.crt"), "-subj", "/CN=localhost"];
    await runCommand("openssl", ["req", ...certificate, ...files]);
    await runCommand("openvpn", ["--genkey", "secret", at(host, "key")]);
    writeFileSync(at(host, "who"), `${host}\n`);
    writeFileSync(at(host, "uas.xml"), uas.replaceAll("[media_ip]", publicAddress));
  }
  writeFileSync(at(client, "key"), readFileSync(at("vm-a", "key")));
  writeFileSync(at(client, "sound.raw"), Buffer.alloc(160 * 50, 0xd5));
  const talk = '<nop><action><exec rtp_stream="sound.raw,-1,0"/></action></nop>\n  <pause/>';
  writeFileSync(at(client, "uac.xml"), uac.replace("<pause/>", talk));
}

function startServers(
  run: (host: string, ...command: readonly string[]) => Program,
  host: string,
  own: string,
  answer: string,
): void {
  const plain = [
    "--keep-in-foreground",
    "--conf-file=/dev/null",
    "--no-resolv",
    "--no-hosts",
    "--user=root",
    "--pid-file=",
  ];
  run(host, "dnsmasq", ...plain, `--address=/who.test/${answer}`);
  run(host, "openvpn", ...vpn("10.9.0.1", "10.9.0.2"), "--lport", "1194", "--proto", "udp6");
  run(host, "iperf3", "-s");
  run(
    host,
    "sipp",
    "-sf",
    "uas.xml",
    "-nostdin",
    "-i",
    own,
    "-p",
    "5060",
    "-mi",
    own,
    "-mp",
    `${rtpPort}`,
    "-rtp_echo",
  );
  run(host, "gtlsserver", "-q", "--timeout=60s", "-d", ".", "*", "443", "tls.key", "tls.crt");
}
