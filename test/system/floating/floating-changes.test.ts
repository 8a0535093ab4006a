/** Floating addresses and peers change while the agents run. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parse, stringify } from "yaml";
import { hasVariants } from "../../support/variants.ts";
import { until } from "../lab-fixture.ts";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const second = "10.0.1.101";
const fileOf = (lan: Lan, host: string) => join(lan.directory(host), "agent.yaml");
const rulesOf = (lan: Lan, host: string) => lan.sh(host, "nft list chain ip baton_floating search");
const starts = (lan: Lan, host: string) => lan.log(`agent-${host}`).split("agent started").length - 1;

async function change(lan: Lan, host: string, ...args: string[]): Promise<string> {
  const outcome = await lan.floating(host, ...args);
  expect(outcome).toMatchObject({ code: 0, stderr: "", stdout: expect.stringContaining("The agent runs.") });
  return outcome.stdout;
}

async function restart(lan: Lan, host: string, meanwhile?: () => void): Promise<void> {
  const before = starts(lan, host);
  await lan.kill(`agent-${host}`, "SIGKILL");
  meanwhile?.();
  lan.startAgent(host);
  await until("the agent", withinMs, () => starts(lan, host) > before);
}

describe("a running agent", { timeout: 300_000 }, () => {
  it("replaces a set that another version has defined differently, and keeps the others", async () => {
    await using lan = new Lan(4);
    const flow = `${lan.address} . 10.0.2.2 . 4000 . 7003`;
    const flows = `type ipv4_addr . ipv4_addr . inet_service . inet_service; size 262144; flags dynamic,timeout; elements = { ${flow} }`;
    const other = "set strays { type inet_service; }; chain search { tcp dport @strays; }";
    lan.sh("lb1", `nft 'table ip baton_floating { set udp_flows { ${flows}; }; ${other}; }'`);
    lan.move("lb1");
    await lan.install();
    expect(lan.sh("lb1", "nft list set ip baton_floating strays")).toContain("type ipv4_addr");
    expect(lan.sh("lb1", "nft list set ip baton_floating udp_flows")).toContain(flow);
  });

  it("adds and removes addresses and tunnel peers, and loses no packet of the others (Z1)", async () => {
    await using lan = new Lan(4, ["lb1", "lb2", "lb3"]);
    lan.move("lb2");
    await Promise.all([lan.install("--channel", "vxlan"), lan.serve("lb2", { bound: true })]);
    const client = lan.client("near");
    await client.datagrams({ group: "old", to: lan.address, count: 2, intervalMs: 20 });
    const collect = (end = false) => client.collect("old", { end });
    await until("both flows", withinMs, async () => (await collect()).servers["lb2"] === 2);
    lan.move("lb3");
    await until("the move", withinMs, async () => (await lan.listed("lb2")).holders.includes(lan.own("lb3")));
    const movedAtMs = Number(process.hrtime.bigint() / 1_000_000n);

    // lb1 is the first peer of both other hosts, so their common tunnel has the second routing table.
    const tunnel = (host: string) => lan.sh(host, "ip route show table 6937; ip rule show table 6937");
    const before = tunnel("lb2");
    expect(before).toMatch(/baton-f-.*fwmark/s);
    const changeAll = async (host: string, other: string) => {
      await change(lan, host, "add", lan.address, "--peer", lan.own(other));
      await until("lb1 to go", withinMs, () => lan.sh(host, "ip rule show table 6936") === "");
      await change(lan, host, "add", second, "--peer", `${lan.own("lb1")},${lan.own(other)}`, "--channel", "vxlan");
      expect(rulesOf(lan, host)).toContain(`${second} jump ask_10_0_1_11`);
      await change(lan, host, "rm", second);
      expect(rulesOf(lan, host)).not.toContain(second);
      expect(starts(lan, host)).toBe(1);
    };
    await Promise.all([changeAll("lb2", "lb3"), changeAll("lb3", "lb2")]);
    expect(tunnel("lb2")).toBe(before);

    await restart(lan, "lb2");
    expect(tunnel("lb2")).toBe(before);
    // Version 0.3.0 leaves no such file.
    const { stateDirectory } = parse(readFileSync(fileOf(lan, "lb2"), "utf8"));
    await restart(lan, "lb2", () => rmSync(join(stateDirectory, "floating-addresses.json")));
    expect(tunnel("lb2")).toBe(before);
    const { lostAtMs, servers } = await collect(true);
    expect({ lost: lostAtMs.filter((atMs) => atMs >= movedAtMs), servers }).toEqual({ lost: [], servers: { lb2: 2 } });
  });

  it("drains a removed address or peer unless forced, and keeps its list while the file is invalid (Z1)", async () => {
    await using lan = new Lan(4);
    lan.move("lb1");
    await Promise.all([lan.install(), lan.serve("lb1")]);
    const traffic = new Traffic(lan, { from: ["near"], udp: false });
    await traffic.open("old", "lb1");
    lan.move("lb2");
    expect(await change(lan, "lb2", "add", lan.address, "--peer", "10.0.1.77")).toContain(
      "The peer 10.0.1.11 of 10.0.1.100 is removed, and keeps its rules",
    );

    const file = fileOf(lan, "lb1");
    const config = parse(readFileSync(file, "utf8"));
    writeFileSync(file, "floating: [");
    await until("the warning", withinMs, () => lan.log("agent-lb1").includes("keeps its last floating addresses"));
    await traffic.expectProgress();
    writeFileSync(file, stringify({ ...config, floating: [{ address: second, peers: [lan.own("lb2")] }] }));
    await until("the new address", withinMs, () => rulesOf(lan, "lb1").includes(second));
    await restart(lan, "lb1");
    const [listed, waited] = await Promise.all([
      lan.floating("lb1", "list", "--json"),
      lan.floating("lb1", "wait", "--deadline", "1s"),
    ]);
    expect(JSON.parse(listed.stdout)[1]).toMatchObject({ address: lan.address, removed: true, connectionsHere: 31 });
    expect(waited).toMatchObject({ code: 1, stdout: expect.stringContaining("31 connections") });
    await traffic.close("old");
    await until("the address to go", withinMs, () => !rulesOf(lan, "lb1").includes(lan.address));
    await until("the peer to go", withinMs, () => !rulesOf(lan, "lb2").includes("ask_10_0_1_11"));

    await change(lan, "lb1", "add", lan.address, "--peer", lan.own("lb2"));
    lan.move("lb1");
    await traffic.open("forced", "lb1");
    lan.move("lb2");
    await change(lan, "lb1", "rm", lan.address, "--force");
    expect(rulesOf(lan, "lb1")).not.toContain(lan.address);
  });

  if (hasVariants)
    it("refuses to remove an address that both hosts have, while one of them drains", async () => {
      await using lan = new Lan(4);
      lan.move("lb1");
      lan.sh("lb2", `ip address add ${lan.address}/32 dev lo`);
      await Promise.all([lan.install(), lan.serve("lb1", { bound: true })]);
      const traffic = new Traffic(lan, { from: ["near"] });
      await traffic.open("old", "lb1");
      lan.point("near", "lb2");
      await until("lb1 to report its drain", withinMs, () =>
        lan.sh("lb2", "nft list set ip baton_floating survived_10_0_1_11").includes(lan.address),
      );
      for (const host of lan.hosts)
        expect(await lan.floating(host, "rm", lan.address)).toMatchObject({
          code: 3,
          stderr: expect.stringContaining("may still have connections"),
        });
      await traffic.close("old");
    });
});
