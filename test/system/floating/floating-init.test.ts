/** `baton floating init` and a drain's preview, with keepalived, HAProxy and a server that baton does not know. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { beforeAll, expect, it } from "vitest";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { failure, handOver, resume, startDrain } from "./draining.ts";
import { Lan } from "./lan.ts";
import { beginFlow } from "./outgoing.ts";
import { baton, withinMs } from "./site.ts";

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
  await startProxy(host, 7000);
}

async function startProxy(host: string, port: number): Promise<void> {
  const file = `${lan.directory(host)}-${port}.cfg`;
  writeFileSync(file, `listen echo\n bind :${port}\n server one 10.0.9.2:${port}\n`);
  lan.start(`haproxy-${host}-${port}`, host, "haproxy", "-n", "100", "-f", file);
  await until("HAProxy to listen", withinMs, () => lan.sh(host, "ss -Hltn").includes(`:${port}`));
}

/** Runs a command at a terminal, and types each answer when its question has appeared. Returns the screen. */
async function converse(
  host: string,
  command: string,
  dialogue: readonly (readonly [RegExp, string])[],
): Promise<string> {
  const [program = "", ...words] = [...lan.inside(host), "script", "-qefc", command, "/dev/null"];
  const child = spawn(program, words, { timeout: withinMs });
  const ended = once(child, "close");
  let screen = "";
  child.stdout.on("data", (part) => {
    screen += part;
  });
  for (const [question, answer] of dialogue) {
    await expect.poll(() => screen, { timeout: withinMs }).toMatch(question);
    child.stdin.write(`${answer}\n`);
  }
  expect(await ended, screen).toEqual([0, null]);
  return screen;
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
  expect(stdout).not.toContain("Keep the connections");
  expect(stdout).toMatch(/Wrote .*baton drain-at-shutdown/s);
  expect(JSON.parse((await init("lb1", "--json")).stdout)).toMatchObject({
    changed: false,
    ports: [{ port: "tcp/7000", program: "haproxy", kept: true }, { kept: false }, { kept: false }],
  });
});

it("a backup finds its master, and asks about each unknown program after the set-up (Z30, Z31)", async () => {
  const directory = `${lan.directory("lb2")}-asked`;
  const screen = await converse("lb2", `${baton} floating init --directory ${directory}`, [
    [/pair +10.0.1.11 .*Write this to/s, "y"],
    [/Wrote .*Keep the connections of node at tcp\/7001\?/s, "YES"],
    [/Keep the connections of node at udp\/7003\?/, "n"],
  ]);
  expect(screen).toMatch(
    /on 10.0.1.11, .*: baton floating init --peer 10.0.1.12 --except udp\/7003 --include tcp\/7001\s*$/,
  );
  expect(readFileSync(`${directory}/agent.yaml`, "utf8")).toMatch(
    /ports: \[ tcp\/7000, tcp\/7001 \],\s+except: \[ udp\/7003 \]/,
  );
});

it.each([
  [
    "a long command at the question",
    [
      [/Write this to/, "y"],
      [/Keep the connections/, "echo the next step"],
    ],
    /^the next step/m,
  ],
  [
    "a short command at the question",
    [
      [/Write this to/, "y"],
      [/Keep the connections/, "id"],
    ],
    /^uid=0/m,
  ],
  ["a command that it types ahead", [[/Write this to/, "y\nid"]], /^uid=0/m],
] as const)("leaves a script's next command to the shell: %s (Z30)", async (name, dialogue, output) => {
  const directory = `${lan.directory("lb2")}-${name.replaceAll(" ", "-")}`;
  const command = `${baton} floating init --peer 10.0.1.11 --directory ${directory} && read -r next && $next`;
  expect(await converse("lb2", command, dialogue)).toMatch(output);
  expect(readFileSync(`${directory}/agent.yaml`, "utf8")).toContain("ports: [ tcp/7000 ]");
});

it("a drain says what it will keep and break, does that, and counts both (Z21)", async () => {
  expect(await lan.floating("lb1", "drain", "--dry-run")).toMatchObject(failure(3, /agent/));
  expect(await init("lb2", "--yes")).toMatchObject({ code: 0 });
  lan.startAgent("lb1");
  // Like the packaged agent, this one can't see which process has a socket.
  const limited = ["setpriv", "--bounding-set=-all,+net_admin,+net_raw,+dac_override", baton];
  lan.start("agent-lb2", "lb2", ...limited, "agent", "--config", `${lan.directory("lb2")}/agent.yaml`);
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
    /3 open connections will finish at this host: tcp\/7000.*breaks 2 connections: tcp\/7001.*clients of udp\/7003.*Asking.*by port/s,
  );
  expect(await lan.floating("lb2", "drain", "--dry-run")).toMatchObject(failure(3, /10.0.1.11 is drained/));
  await lan.serve("far");
  const own = lan.client("lb1");
  expect(await beginFlow(lan, "udp")).toBe("EPERM");
  await own.open({ ...common, to: lan.at(2, 2), from: lan.address, group: "outgoing", kind: "echo", count: 1 });
  await drain.prints(/Waiting for 4 connections of/);
  for (const kind of await client.close("proxied")) expectWhole(kind, "closed", "lb1");
  for (const kind of await own.close("outgoing")) expectWhole(kind, "closed", "far");
  await drain.prints(/4 connections survived.*2 connections not kept, .*tcp\/7001 \(2\).*This host is free/s);
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
});

it("the status names ports that a drain would break, and a drain keeps a proxy's new port (Z29, Z30)", async () => {
  await Promise.all(lan.hosts.map((host) => startProxy(host, 7002)));
  const client = lan.client("near");
  const common = { to: lan.address, intervalMs: 100, timeoutMs: withinMs, count: 2 };
  await client.open({ ...common, group: "old", kind: "upload" });
  await client.open({ ...common, group: "unknown", kind: "push" });
  const directory = lan.directory("lb1");
  const status = () => lan.run("lb1", "env", `BATON_DIRECTORY=${directory}`, baton, "status", "--json");
  const risk = /node has clients at tcp\/7001 of 10.0.1.100, and a drain would break.*--include tcp\/7001/s;
  expect(await status()).toMatchObject({ code: 0, stdout: expect.stringMatching(risk) });
  expect((await lan.baton("lb1", "doctor", "--json", "--config", directory)).stdout).toMatch(risk);
  expect(JSON.parse((await lan.floating("lb1", "drain", "--dry-run", "--json")).stdout)).toMatchObject({
    addresses: [{ keeps: { ports: { "tcp/7002": 2 } } }],
  });
  for (const host of lan.hosts) expect(lan.sh(host, `find ${lan.directory(host)} -name floating-ports.json`)).toBe("");

  const drain = startDrain(lan, "lb1", ["drain"]);
  await drain.prints(/also keeps tcp\/7002 of 10.0.1.100 \(haproxy\).*has taken \S+ over/s);
  await client.open({ ...common, group: "at the peer", kind: "upload" });
  for (const kind of await client.close("old")) expectWhole(kind, "closed", "lb1");
  await drain.prints(/You can switch it off now/);
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await client.open({ ...common, group: "back", kind: "upload" });
  for (const kind of await client.close("at the peer")) expectWhole(kind, "closed", "lb2");
  for (const kind of await client.close("back")) expectWhole(kind, "closed", "lb1");
  for (const host of lan.hosts) await lan.kill(`haproxy-${host}-7002`, "SIGKILL");

  expect((await status()).stdout).toContain("udp/7003");
  expect(await init("lb1", "--yes", "--except", "tcp/7001,udp/7003")).toMatchObject({ code: 0 });
  expect((await status()).stdout).not.toContain("floating-port");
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
