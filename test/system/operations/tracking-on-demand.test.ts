/** Agents with `tracking: on-demand`. `npm run soak:on-demand` also runs the other suites of remaps with it. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { Actor } from "../kernel/actor.ts";
import type { PeerCalls } from "../kernel/peer.script.ts";
import { clientAddress, publicAddress, until } from "../lab-fixture.ts";
import { OperatedLab, withinMs } from "../operated-lab.ts";
import { agentMetric, readTable } from "../tracking/table.ts";

const named = 9_001;
const soon = { timeout: withinMs / 2 };

describe("tracking on demand (D42)", () => {
  let lab: OperatedLab;
  let client: Client;
  let idle: string;
  const resources = new AsyncDisposableStack();
  const at = (host: string) => (script: string) => lab.fixture.exec(host, "sh", "-c", script);
  const peerAt = async (host: string) =>
    resources.use(await Actor.start<PeerCalls>({ name: lab.fixture.namespace(host) }, "peer.script.ts"));
  const entriesAt = async (host: string) => (await at(host)("cat /proc/net/nf_conntrack")).split("\n").filter(Boolean);
  const listed = async () => (await lab.baton<{ owner: string }[]>("flows", publicAddress)).map(({ owner }) => owner);

  beforeAll(async () => {
    lab = resources.use(await OperatedLab.start("on-demand", {}, { BATON_TRACKING: "on-demand" }));
    client = lab.fixture.client();
    idle = (await lab.open(client, 200)).group;
  }, 120_000);
  afterAll(() => resources.disposeAsync());

  it("has no chain at a hook, no tracking entry and no event at rest", async () => {
    expect(await lab.fixture.nft("vm-a", "list ruleset")).not.toMatch(/hook|\bct /);
    expect((await readTable(at("vm-a"))).entries).toBe(0);
    expect(await agentMetric(at("vm-a"), "flows_opened_total")).toBe(0);
    expect(await lab.calls.listInstances()).toMatchObject([{ flowsOnDemand: true }, { flowsOnDemand: true }]);
  });

  it("lists the connections of the moment", async () => {
    const { group } = await lab.open(client, 5);
    expect(await listed()).toEqual(Array(205).fill("vm-a"));
    await client.close(group);
    await expect.poll(listed, soon).toHaveLength(200);
  });

  it("keeps idle connections, silent flows of a named port, and slow flows that it has watched", async () => {
    await lab.configure("vm-a", `tracking: on-demand\nconntrack: { ports: [udp/${named}], watchMs: 3000 }`);
    for (const host of ["vm-a", "vm-b"]) await (await peerAt(host)).call("serve", named, host);
    const peer = await peerAt("client1");
    const silent = await peer.call("associate", [clientAddress, 20_001], [publicAddress, named]);
    const ask = async () => {
      await peer.call("send", silent, "hello");
      return await expect.poll(() => peer.call("receive", silent), soon).toBe("vm-a hello");
    };
    await ask();
    await client.datagrams({ group: "slow", to: publicAddress, count: 10, intervalMs: 2_500 });
    await expect.poll(async () => (await client.collect("slow", { end: false })).servers, soon).toEqual({ "vm-a": 10 });
    expect(await entriesAt("vm-a")).toEqual([expect.stringContaining(`dport=${named}`)]);

    // The agent reports a new listener within two seconds.
    const preview = () => lab.baton("remap", publicAddress, "--to", "vm-b", "--dry-run");
    await expect.poll(preview, soon).toMatchObject({
      flows: 201,
      remarks: [
        `vm-a tracks udp/${named} all the time, so silent flows stay there`,
        expect.stringMatching(new RegExp(`udp/${ports.datagrams}.* first watches them for 3 s`)),
        expect.stringContaining(`may forget a flow of udp/${named} after 30 s`),
      ],
    });
    const { id } = await lab.fixture.remap("vm-b", "draining");
    await lab.remapWhere(id, "counts all flows", ({ flows }) => flows.remaining === 211);
    // Without an entry, the kernel would not report the end of an idle connection.
    expect((await entriesAt("vm-a")).filter((entry) => entry.includes("ESTABLISHED"))).toHaveLength(200);
    const { sent } = await client.collect("slow", { end: false });
    await until(
      "more datagrams",
      withinMs,
      async () => (await client.collect("slow", { end: false })).sent >= sent + 20,
    );
    await ask();
    expect(await client.collect("slow", { end: true })).toMatchObject({ foreign: 0, servers: { "vm-a": 10 } });
    expect((await lab.open(client, 5)).servers).toEqual({ "vm-b": 5 });
    for (const { failures } of await client.close(idle)) expect(failures).toEqual({});
    await lab.baton("remaps", "cut", id, "--yes");
    await lab.remapWhere(id, "ends", ({ phase }) => phase === "completed");
  });

  it("stops after the remap, and leaves no entry of a connection whose end it would miss", async () => {
    await expect.poll(() => agentMetric(at("vm-b"), "tracking"), soon).toBe(0);
    await expect.poll(() => entriesAt("vm-b"), soon).not.toContainEqual(expect.stringContaining("ESTABLISHED"));
    expect(await lab.fixture.nft("vm-b", "list ruleset")).not.toMatch(/\bct /);
  });

  it("tracks all the time for an address with a standby", async () => {
    await lab.baton("addresses", "set", publicAddress, "--standby", "vm-a");
    await expect.poll(() => agentMetric(at("vm-b"), "tracking"), soon).toBe(1);
  });

  it("exempts nothing from a firewall that starts, and gives it the kernel's timeouts", async () => {
    const timeout = () => at("vm-a")("sysctl -n net.netfilter.nf_conntrack_tcp_timeout_time_wait");
    await expect.poll(async () => Number(await timeout()), soon).toBeLessThanOrEqual(10);
    await lab.fixture.nft(
      "vm-a",
      "table inet own { chain in { type filter hook input priority 0; ct state invalid drop; }; }",
    );
    await expect.poll(async () => Number(await timeout()), soon).toBe(120);
    expect(await lab.fixture.nft("vm-a", "list ruleset")).not.toContain("notrack");
  });
});
