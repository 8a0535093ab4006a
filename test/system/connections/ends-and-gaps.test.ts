/** How connections end, and what a reader learns if events are missing. test/soak/trackers/event-outages.test.ts has more. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf } from "../../../services/lab/lab.ts";
import { pauseService, resumeService } from "../../../services/lab/services.ts";
import { clientAddress } from "../lab-fixture.ts";
import { flushEntries } from "../socket-truth/truth/tracking-table.ts";
import { agentMetric } from "../tracking/table.ts";
import { type EventLab, echoPort, eventually, portsFrom, startEventLab } from "./event-lab.ts";

describe("connection events", { timeout: 180_000 }, () => {
  const resources = new AsyncDisposableStack();
  let site: EventLab;
  const atHolder = (script: string) => site.lab.fixture.exec("vm-a", "sh", "-c", script);
  const set = (setting: string) => atHolder(`sysctl -w net.netfilter.nf_conntrack_${setting}`);
  const entryOf = (port: number) => atHolder(`grep port=${port} /proc/net/nf_conntrack || true`);
  const treatAcks = (port: number, action: string) =>
    site.lab.fixture.nft(
      "client1",
      `table ip acks; flush table ip acks
      table ip acks { chain out { type filter hook output priority 0; tcp sport ${port} tcp flags == ack ${action}; }; }`,
    );

  beforeAll(async () => {
    site = await startEventLab("event-ends", { BATON_BOUNDS_SOURCE_LOST_MS: "5000" }, resources);
  }, 180_000);
  afterAll(() => resources.disposeAsync());

  it("tell a close from a reset, also at a reused port, and leave out a refused handshake (T1)", async () => {
    await expect(site.client.call("open", site.lab.address, echoPort + 1, [20_000])).rejects.toThrow(/ECONNREFUSED/);
    const beforeMs = Date.now();
    await site.open([20_001], "close");
    await site.open(Array(200).fill(20_002), "reset");
    await site.expectHistories(portsFrom(20_000, 3), { "opened closed": 1, "opened reset": 200 });
    const [closed] = await site.closed(20_001);
    expect(closed).toMatchObject({ instance: "vm-a", address: site.lab.address, port: echoPort, peer: clientAddress });
    expect(closed).toHaveProperty("direction", "in");
    expect(Date.parse(closed?.at ?? "") - (closed?.durationMs ?? 0)).toBeGreaterThanOrEqual(beforeMs);
  });

  it("have bytes and packets without a sysctl by hand", async () => {
    await eventually(async () => {
      await site.open([20_010], "reset");
      return (await site.closed(20_010)).at(-1);
    }).toHaveProperty("bytesIn");
    await site.open(Array(50).fill(20_011), "reset");
    await site.expectHistories([20_011], { "opened reset": 50 });
    for (const { bytesIn = 0, bytesOut = 0, packetsIn = 0, packetsOut = 0 } of await site.closed(20_011)) {
      expect(packetsIn).toBeGreaterThan(packetsOut);
      expect(bytesIn).toBeGreaterThan(1_000 + 40 * packetsIn);
      expect(bytesOut).toBeGreaterThan(1_000 + 40 * packetsOut);
    }
  });

  it("tell apart connections that share an entry after the server's reset (T1)", async () => {
    for (let round = 0; round < 20; round++)
      await expect(site.client.call("open", site.lab.address, echoPort + 2, [20_012])).rejects.toThrow(/ECONNRESET/);
    await site.expectHistories([20_012], { "opened reset": 20 });
    for (const { bytesIn = 0 } of await site.closed(20_012)) expect(bytesIn).toBeLessThan(2_000);
  });

  it("report no reset when the host answers a repeated last ACK after a flush (T1)", async () => {
    await site.open([20_015]);
    await site.expectHistories([20_015], { opened: 1 });
    await treatAcks(20_015, "drop");
    await site.client.call("end", [20_015], "close");
    flushEntries(site.lab.fixture.namespace("vm-a"));
    await treatAcks(20_015, `dup to ${site.lab.address}`);
    await site.expectHistories([20_015], { "opened unknown": 1 });
  });

  it("leave a half-closed connection open whose entry takes a repeated FIN for the second one (T1)", async () => {
    await site.open([20_016]);
    await site.expectHistories([20_016], { opened: 1 });
    await treatAcks(20_016, "drop");
    await site.servers.get("vm-a")?.call("sendFin", 20_016);
    await eventually(() => entryOf(20_016)).toContain("LAST_ACK");
    await treatAcks(20_016, "accept");
    await eventually(() => entryOf(20_016)).toContain("TIME_WAIT");
    await site.open([20_017], "close");
    await site.expectHistories([20_017], { "opened closed": 1 });
    expect(await site.closed(20_016)).toEqual([]);
    await site.client.call("end", [20_016], "close");
    await eventually(() => site.closed(20_016)).toHaveLength(1);
  });

  it("continue at a port whose entry began with the server's packet and ended with a reset (T1)", async () => {
    const { lab } = site.lab.fixture;
    // Each further connection would renew the entry's time.
    await set("tcp_timeout_close=600");
    await site.open([20_018]);
    await site.expectHistories([20_018], { opened: 1 });
    await pauseService(lab, serviceOf(lab, "agent-vm-a"), AbortSignal.timeout(60_000));
    flushEntries(site.lab.fixture.namespace("vm-a"));
    await site.servers.get("vm-a")?.call("sendByte", 20_018);
    await eventually(() => entryOf(20_018)).toMatch(/ESTABLISHED(?!.*UNREPLIED)/);
    await site.client.call("end", [20_018], "reset");
    resumeService(lab, serviceOf(lab, "agent-vm-a"));
    await eventually(() => entryOf(20_018)).toBe("");
    await site.open(Array(5).fill(20_018), "reset");
    await site.expectHistories([20_018], { "opened reset": 6 });
    await set("tcp_timeout_close=10");
  });

  it("end a silent UDP flow as timed out, but not a TCP connection whose entry expires", async () => {
    for (const timeout of ["udp_timeout=1", "tcp_timeout_established=1"]) await set(timeout);
    await site.open([20_020]);
    await site.client.call("ask", site.lab.address, echoPort, 20_021);
    // Reading the table removes its expired entries.
    await eventually(() => atHolder("cat /proc/net/nf_conntrack")).not.toMatch(/sport=2002[01]/);
    for (const timeout of ["udp_timeout=120", "tcp_timeout_established=432000"]) await set(timeout);
    await site.expectHistories([20_020, 20_021], { opened: 1, "opened timed-out": 1 });
    expect(await site.closed(20_021)).toMatchObject([{ protocol: "udp", packetsIn: 1, bytesOut: 33 }]);
    await set("acct=0");
  });

  it("name the remap that kept a connection, and its cut, and include what the source opens", async () => {
    await site.open([20_030, 20_031]);
    await site.client.call("ask", site.lab.address, echoPort, 20_032);
    const { id } = await site.lab.fixture.remap("vm-b", "draining");
    await site.client.call("end", [20_030], "close");
    await site.open([20_033], "close");
    const source = site.servers.get("vm-a");
    await site.client.call("serve", echoPort, clientAddress);
    await source?.call("open", clientAddress, echoPort, portsFrom(20_040, 5), "close");
    await source?.call("ask", clientAddress, echoPort, 61_500);
    await site.expectHistories([echoPort], { "opened closed": 5 });
    await site.lab.baton("remaps", "cut", id, "--yes");
    await site.expectHistories([20_020, ...portsFrom(20_030, 4)], { "opened closed": 2, "opened cut": 3 });
    for (const port of portsFrom(20_030, 3)) expect(await site.closed(port)).toMatchObject([{ remap: id }]);
    expect((await site.closed(20_033))[0]).not.toHaveProperty("remap");
    await site.lab.remapWhere(id, "ends", ({ phase }) => phase === "completed");
    await eventually(() => site.closed(echoPort)).toHaveLength(6);
    await site.lab.fixture.remap("vm-a", "completed");
    expect(await site.gaps()).toEqual([]);
  });

  it("keep their ids when the agent is killed, and close what has ended meanwhile (T2)", async () => {
    const [ending, staying, beginning] = [portsFrom(20_100, 25), portsFrom(20_125, 25), portsFrom(20_150, 25)];
    const all = [...ending, ...staying, ...beginning];
    await site.open([...ending, ...staying]);
    await site.expectHistories(all, { opened: 50 });
    await site.lab.kill("vm-a");
    const downMs = Date.now();
    await site.client.call("end", ending, "close");
    await site.open(beginning);
    // For the next tests.
    site.configure("agent-vm-a", { events: { connectionBufferBytes: 65_536 } });
    await site.lab.restart("vm-a");
    await site.expectGap("agent-down", downMs);
    await site.client.call("end", [...staying, ...beginning], "close");
    await site.expectHistories(all, { "opened unknown": 25, "opened closed": 25, "found closed": 25 });
  });

  it("wait for NATS, and count those that exceed the buffer (T3)", async () => {
    await site.lab.kill("nats1");
    await site.open(portsFrom(21_000, 25), "close");
    await eventually(() => agentMetric(atHolder, "connection_events_waiting")).toBeGreaterThanOrEqual(50);
    await site.open(Array(300).fill(21_100), "reset");
    await eventually(() => agentMetric(atHolder, "connection_events_dropped_total")).toBeGreaterThan(0);
    await site.lab.restart("nats1");
    await site.expectHistories(portsFrom(21_000, 25), { "opened closed": 25 });
    const accounted = async () =>
      (await site.events())
        .map((event) => (event.event === "gap" ? (event.count ?? 0) : Number(event.peerPort === 21_100)))
        .reduce((sum, events) => sum + events);
    await eventually(accounted).toBe(600);
  });

  it("have a gap when the kernel's buffer overflows, and when the rules are removed (T3)", async () => {
    const { lab } = site.lab.fixture;
    site.configure("agent-vm-a", { conntrack: { eventBufferBytes: 65_536 } });
    await site.lab.kill("vm-a");
    const downMs = Date.now();
    await site.lab.restart("vm-a");
    await site.expectGap("agent-down", downMs);
    await pauseService(lab, serviceOf(lab, "agent-vm-a"), AbortSignal.timeout(60_000));
    await site.open(Array(300).fill(22_000), "reset");
    await site.open([22_001]);
    const lostMs = Date.now();
    resumeService(lab, serviceOf(lab, "agent-vm-a"));
    await site.expectGap("kernel-overflow", lostMs);
    await site.expectHistories([22_001], { found: 1 });

    await pauseService(lab, serviceOf(lab, "agent-vm-a"), AbortSignal.timeout(60_000));
    await atHolder("nft delete table inet baton");
    const removedMs = Date.now();
    resumeService(lab, serviceOf(lab, "agent-vm-a"));
    await site.expectGap("tracking-paused", removedMs);
  });

  it("close the connections of a host that dies (T4)", async () => {
    const ports = portsFrom(23_000, 10);
    await site.open(ports);
    await site.lab.connected("vm-b");
    await site.lab.fixture.remap("vm-b", "draining");
    await site.lab.kill("vm-a");
    await site.lab.setCable("vm-a", "down");
    await site.expectGap("host-lost", Date.now());
    await site.expectHistories([22_001, ...ports], { "found lost": 1, "opened lost": 10 });
  });
});
