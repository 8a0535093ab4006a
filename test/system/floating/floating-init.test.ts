/** `baton floating init` and a drain's preview, with keepalived, HAProxy and a server that baton does not know. */

import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { beforeAll, expect, it } from "vitest";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { failure, handOver, resume } from "./draining.ts";
import { Lan } from "./lan.ts";
import { beginFlow } from "./outgoing.ts";
import { withinMs } from "./site.ts";

let lan: Lan;
const peers = ["--peer", "10.0.1.11,10.0.1.12"];
const init = (host: string, ...options: string[]) => lan.floating(host, "init", ...peers, ...options);

/** The server runs in a container. HAProxy passes port 7000 to it, and NAT passes 7001 and 7003. */
async function startServers(host: string): Promise<void> {
  lan.add(`in-${host}`);
  lan.behind(host, `in-${host}`, 9);
  await lan.serve(`in-${host}`, { name: host });
  const rules = "iif eth0 tcp dport 7001 dnat to 10.0.9.2; iif eth0 udp dport 7003 dnat to 10.0.9.2";
  lan.sh(host, `nft 'table ip nat { chain c { type nat hook prerouting priority dstnat; ${rules}; }; }'`);
  const file = `${lan.directory(host)}.cfg`;
  writeFileSync(file, "listen echo\n bind :7000\n server one 10.0.9.2:7000\n");
  lan.start(`haproxy-${host}`, host, "haproxy", "-n", "100", "-f", file);
  await until("HAProxy to listen", withinMs, () => lan.sh(host, "ss -Hltn").includes(":7000"));
}

beforeAll(async () => {
  lan = new Lan(4);
  lan.startKeepalived("lb1", 150);
  lan.startKeepalived("lb2", 100);
  await Promise.all(lan.hosts.map(startServers));
  await lan.untilHeldBy("lb1");
  return () => lan[Symbol.asyncDispose]();
});

it("shows each port with its program, and writes only after the operator has agreed", async () => {
  const command = `bin/baton floating init ${peers.join(" ")} --directory ${lan.directory("lb1")}`;
  const answer = (text: string) => lan.run("lb1", "sh", "-c", `echo ${text} | script -qefc '${command}' /dev/null`);
  expect((await init("lb1", "--dry-run")).stdout).toMatch(
    /tcp\/7000 +haproxy +yes.*tcp\/7001 +node +no.*udp\/7003 +node +no.*--include tcp\/7001.*ports: \[ tcp\/7000 \], keep: planned/s,
  );
  expect(await init("lb1")).toMatchObject(failure(2, /--yes/));
  expect(await answer("n")).toMatchObject({ code: 1 });
  expect(existsSync(lan.directory("lb1"))).toBe(false);
  const { stdout } = await answer("y");
  expect(stdout.match(/\[y\/N\]/g)).toHaveLength(1);
  expect(stdout).toMatch(/Wrote .*baton drain-at-shutdown/s);
  expect(JSON.parse((await init("lb1", "--json")).stdout)).toMatchObject({
    changed: false,
    ports: [{ port: "tcp/7000", program: "haproxy", kept: true }, { kept: false }, { kept: false }],
  });
});

it("a drain says what it will keep and break, does that, and counts both (Z21)", async () => {
  expect(await lan.floating("lb1", "drain", "--dry-run")).toMatchObject(failure(3, /agent/));
  expect(await init("lb2", "--yes")).toMatchObject({ code: 0 });
  for (const host of lan.hosts) lan.startAgent(host);
  for (const host of lan.hosts) await lan.untilHealthy(host);
  const client = lan.client("far");
  const common = { to: lan.address, intervalMs: 100, timeoutMs: withinMs };
  await client.open({ ...common, group: "proxied", kind: "echo", count: 3 });
  await client.open({ ...common, group: "left out", kind: "push", count: 2 });

  const rules = () => lan.sh("lb1", "nft --terse --stateless list ruleset");
  const before = rules();
  expect(JSON.parse((await lan.floating("lb1", "drain", "--dry-run", "--json")).stdout)).toMatchObject({
    addresses: [{ moves: true, keeps: { ports: { "tcp/7000": 3 } }, breaks: { count: 2 } }],
  });
  expect(rules()).toBe(before);
  expect(lan.holds("lb1")).toBe(true);

  const drain = await handOver(lan, "lb1");
  await drain.prints(
    /continues to serve 3 connections: tcp\/7000.*breaks 2 connections: tcp\/7001.*clients of udp\/7003.*Asking.*by port/s,
  );
  expect(await lan.floating("lb2", "drain", "--dry-run")).toMatchObject(failure(3, /10.0.1.11 is drained/));
  await lan.serve("far");
  const own = lan.client("lb1");
  expect(await beginFlow(lan, "udp")).toBe("EPERM");
  await own.open({ ...common, to: lan.at(2, 2), from: lan.address, group: "outgoing", kind: "echo", count: 1 });
  await drain.prints(/4 connections and 0 UDP flows here/);
  for (const kind of await client.close("proxied")) expectWhole(kind, "closed", "lb1");
  for (const kind of await own.close("outgoing")) expectWhole(kind, "closed", "far");
  await drain.prints(/4 connections survived.*2 connections not kept, .*tcp\/7001 \(2\).*This host is free/s);
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
});

it("a drain is refused if the peer leaves out a port that this host keeps", async () => {
  expect(await init("lb1", lan.address, "--yes", "--include", "tcp/7001")).toMatchObject({ code: 0 });
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /10.0.1.12 leaves out tcp\/7001 of/));
  expect(lan.holds("lb1")).toBe(true);
});

it("a drain hands the address over although no port is kept", async () => {
  for (const host of lan.hosts)
    expect((await init(host, "--yes", "--except", "1-65535")).stdout).toContain("No port of 10.0.1.100 is kept");
  expect(await lan.floating("lb1", "drain")).toMatchObject({ code: 0 });
  await lan.untilHeldBy("lb2");
});

it("removing the address leaves no configuration", async () => {
  await lan.kill("agent-lb2", "SIGTERM");
  expect(await lan.floating("lb2", "rm", lan.address, "--force")).toMatchObject({ code: 0 });
  expect(readdirSync(lan.directory("lb2")).filter((name) => name.includes("."))).toEqual([]);
});

it("add names the risk of following every move unless --keep is given", async () => {
  const add = async (...options: string[]) =>
    (await lan.floating("near", "add", lan.address, ...peers, "--dry-run", ...options)).stdout;
  expect(await add()).toMatch(/follows every move.*\n.*--keep planned/);
  expect(await add("--keep", "all")).not.toContain("every move");
});
