/** `baton floating drain` and `resume` with an unchanged keepalived. Each test continues the one before. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, expect, it } from "vitest";
import { parse } from "yaml";
import { commandLineOf } from "../../../src/host/kernel/processes.ts";
import { MainThreadTrace } from "../../support/main-thread-trace.ts";
import { hasVariants } from "../../support/variants.ts";
import { failure, handOver, resume, setCheck, startDrain, startPair, weighted } from "./draining.ts";
import { Lan } from "./lan.ts";
import { baton, withinMs } from "./site.ts";
import type { Traffic } from "./traffic.ts";

let lan: Lan;
let traffic: Traffic;
let more: string;

beforeAll(async () => {
  lan = new Lan(4);
  more = weighted(lan);
  traffic = await startPair(lan, { more });
  return () => lan[Symbol.asyncDispose]();
});

afterEach(({ task }) => {
  if (task.result?.state !== "fail") return;
  for (const host of lan.hosts) console.log(lan.log(`agent-${host}`), lan.log(`keepalived-${host}`));
});

const tables = (): string => lan.sh("lb1", "nft list tables");
const stateOf = (host: string): string =>
  parse(readFileSync(join(lan.directory(host), "agent.yaml"), "utf8")).stateDirectory;
const traceAgent = (host: string): Promise<MainThreadTrace> =>
  MainThreadTrace.attach(Number(/"pid":(\d+)/.exec(lan.log(`agent-${host}`))?.[1]));

it("refuses while the peer does not listen at a port of this host, unless the option names it", async () => {
  const script = `require("node:net").createServer().listen(443, "${lan.address}", () => dgram.createSocket("udp4").bind(53, () => console.log("ready")))`;
  lan.start("extra", "lb1", process.execPath, "-e", script);
  await expect.poll(() => lan.log("extra"), { timeout: withinMs }).toContain("ready");
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /--ignore udp\/53,tcp\/443$/m));
  expect(await lan.floating("lb1", "drain", "--ignore", "udp/53")).toMatchObject(
    failure(3, /10.0.1.12 does not listen at tcp\/443 of/),
  );
  expect(lan.holds("lb1")).toBe(true);
  await lan.kill("extra", "SIGKILL");
});

it("refuses the priority 255, as doctor says (Z16)", async () => {
  lan.configureKeepalived("lb1", 255, more);
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(3, /the instance pair has the priority 255/));
  expect((await lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1"))).stdout).toContain(
    "has the priority 255",
  );
  lan.configureKeepalived("lb1", 150, more);
});

it("gives no address to a peer with a failed check, and ends the drain if one fails later (Z17)", async () => {
  await setCheck(lan, "lb2", "down");
  const earlier = lan.log("keepalived-lb2").length;
  expect(await lan.floating("lb1", "drain")).toMatchObject(failure(1, /has undone.*--ignore peer-priority/s));
  expect(lan.log("keepalived-lb2").slice(earlier)).not.toContain("Entering MASTER");
  await setCheck(lan, "lb2", "up");
  const drain = await handOver(lan, "lb1");
  expect(lan.holds("lb1")).toBe(false);
  await setCheck(lan, "lb2", "down");
  await drain.prints(/has undone the drain.*a check of keepalived has failed/s);
  await lan.untilHeldBy("lb1");
  await setCheck(lan, "lb2", "up");
  await traffic.expectProgress();
});

it("hands the address over, stays drained through Ctrl-C and a firewall's restart, and resumes (Z1, B14)", async () => {
  await using holder = await traceAgent("lb1");
  await using peer = await traceAgent("lb2");
  await traffic.visit(100);
  const drain = await handOver(lan, "lb1");
  await traffic.open("at the peer", "lb2");
  await traffic.endVisits();
  await drain.kill("SIGINT");
  await drain.prints(/This host stays drained.*baton resume/s);
  lan.sh("lb1", "nft flush ruleset");
  await expect.poll(tables, { timeout: withinMs }).toContain("baton_vrrp");
  await traffic.close("old");
  expect(await lan.floating("lb1", "drain")).toMatchObject({ code: 0, stdout: expect.stringMatching(/is free\.\n$/) });
  expect(await lan.floating("lb2", "drain")).toMatchObject(failure(3, /10.0.1.11 is drained/));
  expect((await lan.floating("lb1", "list")).stdout).toContain("This host is drained");
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await traffic.close("at the peer");
  expect(tables()).not.toContain("baton_vrrp");
  expect([...holder.callsIn(stateOf("lb1")), ...peer.callsIn(stateOf("lb2"))]).toEqual([]);
});

it("stays drained when its reader or its terminal goes away after the move, as the peer shows (Z23)", async () => {
  await traffic.open("long", "lb1");
  if (hasVariants) {
    const piped = `set -o pipefail; ${baton} drain --directory ${lan.directory("lb1")} | grep -q "has taken"`;
    expect(await lan.run("lb1", "bash", "-c", piped)).toMatchObject(failure(141, /This host stays drained/));
    expect(await lan.listed("lb2")).toMatchObject({ holdsHere: true, peers: [{ drained: true }] });
    await resume(lan, "lb1");
    await lan.untilHeldBy("lb1");
  }

  const pidFile = `${lan.directory("lb1")}.drain`;
  const command = `echo $$ >${pidFile}; exec ${baton} drain --directory ${lan.directory("lb1")}`;
  lan.start("terminal", "lb1", "script", "-qfc", command, "/dev/null");
  await expect.poll(() => lan.log("terminal"), { timeout: withinMs }).toContain("has taken");
  await lan.kill("terminal", "SIGKILL");
  // keepalived would preempt after four advertisements.
  await lan.run("lb1", "tcpdump", "-nc", "7", "-i", "eth0", "vrrp");
  expect((await lan.floating("lb2", "list")).stdout).toMatch(/this host .*10.0.1.11 ok \(drained\)/);
  const isRunning = (): boolean => commandLineOf(Number(readFileSync(pidFile, "utf8"))) !== "";
  expect(isRunning()).toBe(true);
  await traffic.close("long");
  await expect.poll(isRunning, { timeout: withinMs }).toBe(false);
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await expect
    .poll(async () => (await lan.floating("lb2", "list")).stdout, { timeout: withinMs })
    .not.toContain("drained");
});

async function startProgram(name: string, host: string, ...args: string[]): Promise<void> {
  lan.start(name, host, process.execPath, ...args);
  await expect.poll(() => lan.log(name), { timeout: withinMs }).toContain("ready");
}

const startWeb = (name: string, host: string): Promise<void> =>
  startProgram(name, host, "-e", 'net.createServer().listen(443, () => console.log("ready"))');
const connectTo = (port: number): Promise<void> =>
  startProgram(`client-${port}`, "far", "-e", `net.connect(${port}, "${lan.address}", () => console.log("ready"))`);

it("names the operator's login and a notify script, and stays drained when the login ends (Z23)", async () => {
  await Promise.all(lan.hosts.map((host) => startWeb(`web-${host}`, host)));
  await connectTo(443);
  lan.configureKeepalived("lb1", 150, `${more}\nnotify_backup "/bin/true web"`);
  const command = ["bin/baton", "drain", "--ignore-ports", "22", "--directory", lan.directory("lb1")];
  await startProgram("sshd", "lb1", join(import.meta.dirname, "login.script.ts"), ...command);
  await connectTo(22);
  const session = () => expect.poll(() => lan.log("sshd"), { timeout: withinMs });
  await session().toMatch(
    /script "\/bin\/true web".*your own SSH session from 10.0.2.2 .*Waiting for 2 connections of/s,
  );
  const ends = lan
    .sh("lb1", "ss -Htn state established sport = 22")
    .match(/([\d.]+)\]?:(\d+)\s*$/)
    ?.slice(1);
  const wait = [baton, "floating", "wait", "--deadline=1s", "--directory", lan.directory("lb1")];
  expect(await lan.run("lb1", "env", `SSH_CONNECTION=${ends?.join(" ")} ${lan.address} 22`, ...wait)).toMatchObject(
    failure(1, /your own SSH session .* waits until you log out.*baton floating wait/s),
  );
  await lan.kill("client-22", "SIGKILL");
  await session().toContain("logged out");
  expect(await lan.listed("lb1")).toMatchObject({ drained: true });
});

it("counts the connection of a killed server as interrupted (Z22)", async () => {
  const wait = startDrain(lan, "lb1", ["floating", "wait"]);
  await wait.prints(/Waiting for 1 connection of/);
  await lan.kill("web-lb1", "SIGKILL");
  await wait.prints(/2 connections survived the move; then .*1 ended when the server stopped/);
  const moves = JSON.parse((await lan.floating("lb1", "history", "--json")).stdout);
  expect(moves.at(-1)).toMatchObject({
    connections: 2,
    survived: 2,
    kept: 1,
    interrupted: 1,
    ended: { resetByServer: 0 },
  });
  await lan.kill("sshd", "SIGKILL");
});

it("stays drained until its server listens, also after a reboot and beside a failed check (Z20)", async () => {
  await lan.kill("keepalived-lb1", "SIGTERM");
  await lan.kill("agent-lb1", "SIGKILL");
  lan.sh("lb1", "nft flush ruleset");
  for (const file of lan
    .sh("lb1", `find ${lan.directory("lb1")} -name 'floating-*.json'`)
    .trim()
    .split("\n"))
    writeFileSync(file, readFileSync(file, "utf8").replace('"boot":"', '"boot":"earlier'));
  lan.startAgent("lb1");
  await expect.poll(tables, { timeout: withinMs }).toContain("baton_vrrp");
  await setCheck(lan, "lb2", "down");
  lan.startKeepalived("lb1", 150, more);
  // keepalived would preempt after four advertisements.
  const advertisements = lan.run("lb1", "tcpdump", "-nc", "6", "-i", "eth0", "vrrp");
  expect(await lan.floating("lb1", "resume", "--wait-for-servers=1s")).toMatchObject(
    failure(3, /nothing listens at tcp\/443/),
  );
  const waiting = startDrain(lan, "lb1", ["floating", "resume", "--wait-for-servers=5m"]);
  await waiting.prints(/Waiting .* tcp\/443/);
  expect(await advertisements).toMatchObject({ code: 0 });
  expect(lan.holds("lb1")).toBe(false);
  await setCheck(lan, "lb2", "up");
  await startWeb("web-again", "lb1");
  await waiting.prints(/may hold its addresses again/);
  await lan.untilHeldBy("lb1");
});

it("takes the address back when the agent is killed and the peer dies (Z13)", async () => {
  await traffic.open("kept", "lb1");
  const drain = await handOver(lan, "lb1");
  await lan.kill("agent-lb1", "SIGKILL");
  lan.sh("switch", "ip link set to-lb2 nomaster");
  await drain.prints(/has undone the drain.*no peer holds 10.0.1.100 any more/s);
  expect(lan.holds("lb1")).toBe(true);
  await traffic.close("kept");
});
