/** One drain with more connections than a sample has. The tests follow each other. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, it } from "vitest";
import { countsPath } from "../../../src/floating/counting/counts-file.ts";
import { repositoryRoot } from "../../check/files.ts";
import { Crowd, firstPort } from "../crowd/crowd.ts";
import { Lan } from "./lan.ts";
import { configOf } from "./readiness.ts";
import { withinMs } from "./site.ts";

const soon = { timeout: withinMs, interval: 250 };
/** The last port has three connections, which a random sample would miss. */
const crowd = new Crowd(20_003, 10_000);
let lan: Lan;
let servers: number[];

beforeAll(async () => {
  lan = new Lan(4);
  lan.move("lb1");
  lan.sh("lb1", "nft 'table inet firewall { chain c { type filter hook input priority 0; ct state new counter; }; }'");
  servers = await crowd.serve(lan.namespaceOf("lb1"));
  await Promise.all([lan.install(), crowd.open(lan.namespaceOf("far"), lan.address)]);
  return async () => {
    await crowd[Symbol.asyncDispose]();
    await lan[Symbol.asyncDispose]();
  };
});

it("the preview and doctor name the size that a small connection table needs, and --fix sets it", async () => {
  // The real limit is that of the whole machine, so these commands get a file in its place.
  const limit = join(lan.directory("lb1"), "limit");
  writeFileSync(limit, "16384\n");
  const script = `mount --bind ${limit} /proc/sys/net/netfilter/nf_conntrack_max
    mount -t tmpfs none /mnt; mkdir /mnt/changes /mnt/work
    mount -t overlay none -o lowerdir=/etc,upperdir=/mnt/changes,workdir=/mnt/work /etc
    export BATON_DIRECTORY=${lan.directory("lb1")}
    "$0" floating drain --dry-run || true
    "$0" doctor --fix --yes --config "$BATON_DIRECTORY/agent.yaml" || true
    cat /etc/sysctl.d/zz-baton-conntrack.conf`;
  const { stdout, stderr } = await lan.run(
    "lb1",
    "unshare",
    "-m",
    "sh",
    "-ec",
    script,
    join(repositoryRoot, "bin/baton"),
  );
  expect(stderr).toMatch(/warning: .*has 16,384 entries.*\nnext: .*nf_conntrack_max=65536/);
  expect(stdout).toContain("20,003 open connections will finish");
  expect(stdout).toMatch(/up to 65536 connections.*\nnet.netfilter.nf_conntrack_max=65536\n$/s);
  expect(readFileSync(limit, "utf8")).toBe("65536\n");
});

it("keeps all connections, and the agent tells the commands their exact number", async () => {
  lan.move("lb2");
  await expect.poll(() => existsSync(countsPath(configOf(lan, "lb1"))), soon).toBe(true);
  expect(await crowd.count("alive")).toBe(20_003);
  expect(await lan.listed("lb1")).toMatchObject({ connectionsHere: 20_003, letGo: [] });
});

it("resets the waiting clients of hung servers, also those outside the sample, and no others (Z10)", async () => {
  for (const pid of servers.slice(1)) process.kill(pid, "SIGSTOP");
  await crowd.clientsOf(firstPort + 1).call("send", 2_000);
  await crowd.clientsOf(firstPort + 2).call("send", 1);
  await expect.poll(() => crowd.count("resets"), soon).toBe(2_001);
  for (const pid of servers.slice(1)) process.kill(pid, "SIGCONT");
  expect(await crowd.count("alive")).toBe(18_002);
});

it("two gradual cuts at once reset each remaining connection, and count it once", async () => {
  const cut = async () => {
    const { stdout, stderr } = await lan.floating(
      "lb1",
      "wait",
      "--deadline=1s",
      "--on-deadline=cut",
      "--cut-over=3s",
      "--json",
    );
    const report = JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
    expect(report, stderr).toMatchObject({ free: true });
    return report.cut;
  };
  const [one, other] = await Promise.all([cut(), cut()]);
  expect(one + other).toBe(18_002);
  const { stdout } = await lan.floating("lb1", "history", "--json");
  expect(JSON.parse(stdout)).toMatchObject([{ cut: 18_002, letGo: 2_001 }]);
  await expect.poll(() => crowd.count("resets"), soon).toBe(20_003);
  expect((await lan.listed("lb1")).connectionsHere).toBe(0);
});
