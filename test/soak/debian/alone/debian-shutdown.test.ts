/** A plain reboot of a load balancer with Debian's kernel, systemd, keepalived and HAProxy, and baton's package. */
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import type { Kind } from "../../../../services/lab/traffic/protocol.ts";
import { until } from "../../../system/lab-fixture.ts";
import { expectWhole } from "../../../system/live-remap.ts";
import { draining } from "../../../walkthrough/floating.ts";
import { inFull, isFull } from "../../extent.ts";
import { type Application, FloatingPair } from "../floating-pair.ts";
import { explainFailures } from "../journal.ts";
import { stepMs } from "../machine.ts";
import { systemUnderTest } from "../system.ts";
import { moveVirtualServer } from "../virtual-server.ts";

vi.setConfig({ testTimeout: 3 * stepMs, hookTimeout: 6 * stepMs });

let system: string;
let pair: FloatingPair;
let client: Client;

const haproxyConfig = (server: string): string => `listen web
  mode http
  bind :8080
  timeout connect 1m
  timeout client 10m
  timeout server 10m
  server web ${server}:8080
`;

/** Each HAProxy has a server of its own, which answers with the load balancer's name. */
const haproxy: Application = async ({ lan, machine }) => {
  await Promise.all([lan.serve("router", { name: "lb1" }), lan.serve("near", { name: "lb2" })]);
  const file = `${lan.directory("lb2")}.cfg`;
  writeFileSync(file, haproxyConfig(lan.own("near")));
  lan.start("haproxy", "lb2", "haproxy", "-n", "500", "-f", file);
  await machine.run(
    `echo '${haproxyConfig(lan.own("router"))}' >/etc/haproxy/haproxy.cfg; systemctl enable --now haproxy`,
  );
};

beforeAll(async () => {
  system = await systemUnderTest();
});

async function open(group: string, server: string, ...more: Kind[]): Promise<void> {
  const rates = { intervalMs: 1_000, bytesPerSecond: 4_000, timeoutMs: 60_000 };
  for (const kind of ["download", "websocket", ...more] as const)
    await client.open({ group, kind, to: pair.lan.address, count: more.includes(kind) ? 2 : 10, ...rates });
  await expectProgress(group, server, 1);
}

async function expectProgress(group: string, server: string, rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const before = await client.report({ group, records: true });
    await until(`the connections of ${group} to continue`, stepMs / 4, async () => {
      const { kinds, records } = await client.report({ group, records: true });
      for (const kind of kinds) expectWhole(kind, "open", server);
      return records.every(({ bytes }, index) => bytes > (before.records[index]?.bytes ?? 0));
    });
  }
}

async function finish(group: string, server: string): Promise<void> {
  await expectProgress(group, server, 10);
  for (const kind of await client.close(group)) expectWhole(kind, "closed", server);
}

describe.each(["all", ...inFull("planned")])("with --keep %s", (keep) => {
  beforeAll(async () => {
    pair = await FloatingPair.start(system, 4, haproxy);
    client = pair.lan.client("far");
    await pair.type({ ...draining.add, command: `${draining.add.command} --keep ${keep}` });
    await pair.installAtPeer("--keep", keep);
  });
  afterAll(() => pair?.[Symbol.asyncDispose]());
  explainFailures(() => pair.machine);

  it("a reboot breaks no connection, and neither does the address's return (Z1)", reboot);
  // test/soak/floating/floating-handover.test.ts shows the next two without emulation.
  if (isFull) it("a drain by hand outlasts restarts of the services, and `off` leaves no file", byHand);
  if (keep === "planned") it("a shutdown cuts long connections gradually before its limit", cut);
  else {
    it("a virtual server keeps its UDP flows beside a plain new holder, unless it answers late", () =>
      moveVirtualServer(pair));
    it("a saturated host hands over at shutdown, and resets the connections that remain", saturated);
  }
});

async function reboot(): Promise<void> {
  const { lan, machine } = pair;
  // No target has started these two proxies. A container has such a scope.
  const proxy = (port: number) => `socat -t 60 TCP-LISTEN:${port},fork TCP:${lan.own("router")}:${port}`;
  await machine.run(`systemd-run ${proxy(7000)}; setsid --fork systemd-run --scope ${proxy(7001)} >/dev/null 2>&1
until [ $(ss -Hltn | grep -c :700) = 2 ]; do sleep 1; done`);
  await open("old", "lb1", "echo", "push");
  await client.visit(lan.address, 500);
  const meanwhile = async (): Promise<void> => {
    await until("lb2 to hold the address", stepMs, () => lan.holds("lb2"));
    await expect.poll(() => machine.console(), { timeout: 60_000 }).toMatch(/has taken \S+ over/);
    await open("at the peer", "lb2");
    await finish("old", "lb1");
  };
  await Promise.all([machine.reboot(), meanwhile()]);
  await until("the address to return", stepMs, () => !lan.holds("lb2"));
  await finish("at the peer", "lb2");
  const visits = await client.rest();
  expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  expect(visits.at(-1)?.server).toBe("lb1");
  const journal = await machine.run("journalctl --output cat");
  for (const text of [journal, machine.console()]) expect(text).toMatch(/connections.*This host is free\./s);
  expect(journal).not.toMatch(/ordering cycle/);
  expect(/Stopping baton-shutdown(.*)This host is free/s.exec(journal)?.[1]).not.toMatch(
    /Stopping \S+\.(service|scope)/,
  );
  await machine.run("systemctl is-active baton-shutdown");
}

async function cut(): Promise<void> {
  await pair.machine.run("baton drain-at-shutdown 90s");
  await open("long", "lb1");
  const { nowMs } = await client.report();
  await pair.machine.run("systemctl reboot");
  const records = async () => (await client.report({ group: "long", records: true })).records;
  await until("the cut", stepMs, async () => (await records()).every(({ state }) => state !== "open"));
  expect(new Set((await records()).map(({ failure }) => failure))).toEqual(new Set(["reset"]));
  const endsMs = (await records()).map(({ endedAtMs = 0 }) => endedAtMs - nowMs);
  expect(Math.min(...endsMs)).toBeGreaterThan(60_000);
  expect(Math.max(...endsMs) - Math.min(...endsMs)).toBeGreaterThan(5_000);
  expect(Math.max(...endsMs)).toBeLessThan(90_000);
}

/** The busy services have weights, as containers do, so nice values don't count. */
async function saturated(): Promise<void> {
  const { machine } = pair;
  await machine.run("baton drain-at-shutdown 90s");
  await open("saturated", "lb1");
  const earlier = machine.console().length;
  const printed = () => machine.console().slice(earlier);
  const busy = "until [ -e /run/busy ]; do sleep 1; done; while :; do :; done";
  await machine.run(`for each in $(seq 8); do systemd-run -p CPUWeight=100 sh -c '${busy}'; done
touch /run/busy; systemctl reboot`);
  await until("the machine to restart", stepMs, () => printed().includes("reboot: Restarting system"));
  expect(printed()).toMatch(/has taken \S+ over.*This host is free: \d+ connections were cut/s);
  const { records } = await client.report({ group: "saturated", records: true });
  expect(new Set(records.map(({ failure }) => failure))).toEqual(new Set(["reset"]));
}

async function byHand(): Promise<void> {
  await pair.type(draining.drain);
  await open("during the upgrade", "lb2");
  await pair.machine.run("systemctl restart keepalived haproxy nftables baton-agent baton-shutdown");
  await pair.type(draining.drainWithDeadline);
  expect(pair.lan.holds("lb2")).toBe(true);
  await pair.type(draining.resume);
  await pair.untilHeldBy("lb1");
  await finish("during the upgrade", "lb2");
  for (const step of [draining.on, draining.off]) await pair.type(step);
  expect(await pair.machine.run("find /etc/systemd -name 'baton-shutdown*' -o -name 'baton-resume*'")).toBe("");
}
