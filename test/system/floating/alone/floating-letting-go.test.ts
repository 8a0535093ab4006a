/** Drains of a floating address in which connections make no progress. */
import { describe, expect, it, vi } from "vitest";
import { type Client, serverProgram } from "../../../../services/lab/traffic/driver.ts";
import { inSoak } from "../../../support/variants.ts";
import { until } from "../../lab-fixture.ts";
import { patiently } from "../databases.ts";
import { Lan } from "../lan.ts";
import { withinMs } from "../site.ts";
import { Traffic } from "../traffic.ts";

const count = 3;
const rerouted = "now go through the holder";
const ipOf = (lan: Lan): string => (lan.family === 4 ? "ip" : "ip6");
const asking = (lan: Lan, group: string) =>
  ({ group, to: lan.address, kind: "echo", count, intervalMs: 100, timeoutMs: withinMs }) as const;

function drop(lan: Lan, name: string, hook: string, match: string): void {
  const chain = `chain ${hook} { type filter hook ${hook} priority 0; ${match} drop; }`;
  lan.sh(name, `nft 'table ${name === "switch" ? "bridge" : "inet"} fault { ${chain}; }'`);
}

const untilReset = (client: Client, group: string) =>
  vi.waitFor(
    async () => expect((await client.report({ group })).kinds[0]?.failures).toEqual({ reset: count }),
    patiently,
  );

const untilListed = (lan: Lan, host: string, expected: object) =>
  vi.waitFor(async () => expect(await lan.listed(host)).toMatchObject(expected), patiently);

async function expectFree(lan: Lan, cause: string): Promise<void> {
  const { stdout, stderr } = await lan.floating("lb1", "wait", "--json");
  const last: unknown = JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
  expect(last).toMatchObject({ free: true, cut: 0, letGo: [{ cause, count }], moves: [{ letGo: count }] });
  expect(stderr).toContain(`warning: baton gave up ${count} connections`);
}

/** By the holder's cause. */
const faults = [
  ["own-firewall", "lb2", "output", ""],
  ["network", "switch", "forward", "oifname to-lb1"],
  ["peer-filter", "lb1", "input", ""],
] as const;

describe.concurrent.each([4, ...inSoak(6)] as const)("a drain over IPv%i", { timeout: 240_000 }, (family) => {
  it("takes waiting clients from a hung server, and ends UDP flows with their socket", async () => {
    await using lan = new Lan(family);
    await using cleanUp = new AsyncDisposableStack();
    lan.move("lb1");
    lan.start("server", "lb1", process.execPath, serverProgram, "lb1", lan.address);
    cleanUp.defer(() => lan.kill("server", "SIGKILL"));
    const sendOnce = `const socket = dgram.createSocket("udp${family}");
      socket.bind(7100, "${lan.address}", () => socket.send("x", 7100, "${lan.own("near")}", () => console.log("sent")));`;
    await Promise.all([lan.install(), lan.serve("lb2", { bound: true })]);
    lan.start("sender", "lb1", process.execPath, "-e", sendOnce);
    await until("the servers", withinMs, () => lan.log("server") !== "" && lan.log("sender") !== "");
    const client = lan.client("far");
    await client.datagrams(asking(lan, "flows"));
    await client.open(asking(lan, "asking"));
    await client.open({ ...asking(lan, "idle"), intervalMs: 0 });
    await untilListed(lan, "lb1", { connectionsHere: 3 * count + 1 });
    const neverAccept = `net.createServer().listen(7200, () => { console.log("listens"); process.kill(process.pid, "SIGSTOP"); })`;
    lan.start("queue", "lb1", process.execPath, "-e", neverAccept);
    cleanUp.defer(() => lan.kill("queue", "SIGKILL"));
    await until("the listener", withinMs, () => lan.log("queue").includes("listens"));
    const queue = `const socket = net.connect(7200, "${lan.address}").on("error", console.log);
      process.on("SIGHUP", () => socket.write("E"));
      socket.write("G");`;
    lan.start("queued", "far", process.execPath, "-e", queue);
    await until("a request that has waited for 3 s", withinMs, () => {
      const [, ageMs] = /bytes_received:1 .*lastrcv:(\d+)/.exec(lan.sh("lb1", "ss -ti sport = 7200")) ?? [];
      return Number(ageMs) > 3_000;
    });
    lan.move("lb2");
    lan.signal("server", "SIGSTOP");

    await untilReset(client, "asking");
    await until(
      "lb2 to get the flows",
      withinMs,
      async () => (await client.collect("flows", { end: false })).servers["lb1, lb2"] === count,
    );
    // Without baton, the queued client would get its reset only when it sends again.
    await untilListed(lan, "lb1", { connectionsHere: count + 2 });
    lan.signal("queued", "SIGHUP");
    await until("the reset of the queued connection", withinMs, () => lan.log("queued").includes("ECONNRESET"));
    await untilListed(lan, "lb1", { connectionsHere: count + 1 });
    await lan.kill("sender", "SIGKILL");
    await untilListed(lan, "lb1", { connectionsHere: count });
    const [listed, doctor, metrics] = await Promise.all([
      lan.floating("lb1", "list"),
      lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1")),
      lan.run("lb1", "curl", "-sf", "--noproxy", "*", "http://127.0.0.1:9400/metrics"),
    ]);
    for (const { stdout } of [listed, doctor]) expect(stdout).toContain("the server at port 7000 read nothing");
    expect(lan.log("agent-lb1")).toContain("read nothing");
    expect(metrics.stdout.match(/cause=.* [1-9]\d*$/gm)).toEqual([`cause="server-hung"} ${2 * count + 1}`]);
  });

  it("ignores dead clients, and saves replies that the router drops through the holder", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    await Promise.all([lan.install(), family === 4 ? lan.serveInContainer("lb1") : lan.serve("lb1")]);
    const traffic = new Traffic(lan, { from: ["far"], udp: false });
    await traffic.open("old", "lb1");
    await lan.client("near").open({ ...asking(lan, "dead"), kind: "push" });
    lan.move("lb2");
    await untilListed(lan, "lb1", { holders: [lan.own("lb2")] });
    drop(lan, "near", "input", "meta l4proto tcp");
    await until("four retransmissions", withinMs, () =>
      /backoff:[4-9]/.test(lan.sh(family === 4 ? "in-lb1" : "lb1", "ss -ti")),
    );
    expect(lan.log("agent-lb1")).not.toContain(rerouted);

    const linkAddress = lan.sh("lb1", "cat /sys/class/net/eth0/address").trim();
    drop(lan, "router", "prerouting", `ether saddr ${linkAddress} ${ipOf(lan)} saddr ${lan.address}`);
    await until("replies through the holder", withinMs, () => lan.log("agent-lb1").includes(rerouted));
    await traffic.close("old");
    await untilListed(lan, "lb1", { connectionsHere: count, letGo: [] });
  });

  it("lets go of connections whose replies find no way", async () => {
    await using lan = new Lan(family);
    lan.move("lb1");
    await Promise.all([lan.install(), family === 6 ? lan.serveInContainer("lb1") : lan.serve("lb1")]);
    const client = lan.client("far");
    await client.open(asking(lan, "old"));
    lan.move("lb2");
    drop(lan, "switch", "forward", "iifname to-lb1 tcp sport 7000");
    await untilReset(client, "old");
    await expectFree(lan, "replies-lost");
  });

  it.each(faults)("lets go and names the cause %s if %s drops packets at its %s", async (cause, name, hook, match) => {
    await using lan = new Lan(family);
    lan.move("lb1");
    await Promise.all([lan.install(), lan.serve("lb1")]);
    const client = lan.client("far");
    await client.open(asking(lan, "old"));
    lan.move("lb2");
    await untilListed(lan, "lb1", { holders: [lan.own("lb2")], connectionsHere: count });
    drop(lan, name, hook, `${match} tcp dport 7000`);
    await untilReset(client, "old");
    await expectFree(lan, "holder-let-go");
    await untilListed(lan, "lb2", { letGo: [{ cause, count, peer: lan.own("lb1") }] });
  });
});
