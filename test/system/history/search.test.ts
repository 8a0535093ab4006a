/** `baton flows --since` at a real NATS server with a prepared history: filters, sums, and gaps. */
import { connect, type JetStreamManager } from "nats";
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { connectionSubject, connectionStreamName as stream } from "../../../src/core/api/connection-events.ts";
import { batchText, gapText } from "../../../src/core/connections/event-text.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { connectionTopic } from "../../../src/sdk/events/connection-topic.ts";
import { deliver } from "../../../src/sdk/events/delivery.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { replaceStream } from "../../support/replace-stream.ts";
import { eventTexts, type StoredConnection, storedAddress } from "../../support/stored-events.ts";
import { baton, type Ran } from "../../unit/cli/baton.ts";
import { serveCluster } from "../../unit/cli/fake-cluster.ts";
import { socketDirectory } from "../../unit/cluster/rpc/fake-remaps.ts";

const minuteMs = 60_000;
const ago = (minutes: number): number => Date.now() - minutes * minuteMs;
const other = "2001:db8::10";
/** The tests name them by their `peerPort`. */
const connections: readonly StoredConnection[] = [
  { peerPort: 1, peer: "198.51.100.7", openedAtMs: ago(50), end: "closed", bytesIn: 1_000 },
  { peerPort: 2, peer: "198.51.100.7", openedAtMs: ago(40), end: "reset", bytesIn: 500, port: 80 },
  { peerPort: 3, peer: "198.51.100.70", openedAtMs: ago(20), end: "timed-out", protocol: "udp" },
  { peerPort: 4, peer: "192.0.2.1", openedAtMs: ago(10), instance: "vm-gone" },
  { peerPort: 5, peer: "2001:db8:1::7", openedAtMs: ago(5), end: "reset", bytesIn: 7, address: other },
];

const cleanUp = new AsyncDisposableStack();
let manager: JetStreamManager;
let env: NodeJS.ProcessEnv;

const flows = (line: string): Promise<Ran> => baton(["flows", "--since", "1h", ...line.split(" ")], env);
const publish = (texts: readonly string[], address: string = storedAddress, instance = "vm-a"): Promise<unknown> =>
  manager.jetstream().publish(connectionSubject(address as IpAddress, instance), batchText(texts));

beforeAll(async () => {
  const { servers } = cleanUp.use(await startNatsServer());
  manager = await cleanUp.adopt(await connect({ servers }), (open) => open.close()).jetstreamManager();
  const endpoint = cleanUp.use(socketDirectory()).endpoint("c.sock");
  cleanUp.use(await serveCluster(endpoint));
  env = { BATON_ENDPOINT: endpoint, BATON_NATS_SERVERS: servers.join() };
});
beforeEach(async () => {
  await replaceStream(manager, stream, ["baton.connections.>"]);
  await publish(connections.slice(0, 3).flatMap(eventTexts));
  for (const each of connections.slice(3)) await publish(eventTexts(each), each.address, each.instance);
});
afterAll(() => cleanUp.disposeAsync());

describe("the filters", () => {
  it.each([
    ["--port 80 --port TCP/443 --peer 198.51.100.99/24", "o1 c1 o2 c2"],
    ["--peer 198.51.100.7,2001:DB8:1:0::/64 --peer 192.0.2.1", "o1 c1 o2 c2 o4 o5 c5"],
    ["--end RESET,timed-out --until 15m", "c2 c3"],
    [`${storedAddress} ${other} --owner vm-gone,vm-a --port udp,400-500`, "o1 c1 o3 c3 o4 o5 c5"],
  ])("%s select %s", async (line, expected) => {
    const { code, out, err } = await flows(`${line} --json`);
    const events = out
      .trimEnd()
      .split("\n")
      .map((text) => JSON.parse(text));
    expect([code, err, events.map(({ event, peerPort }) => event[0] + peerPort).join(" ")]).toEqual([0, "", expected]);
  });

  it("say which value can't match, also if others do", async () => {
    const { out, err } = await flows(`${storedAddress} --owner vm-a,VM-A --peer 198.51.100.7,2001:db8::/32`);
    expect(out).toContain("198.51.100.7:1 ");
    expect(err.split("\n")).toEqual([
      "warning: the cluster has no instance VM-A now",
      `warning: the client 2001:db8::/32 can't match, because ${storedAddress} is of the other IP version`,
      "",
    ]);
  });

  it("keep a gap of their period that has arrived after it", async () => {
    await publish([gapText("vm-a", storedAddress, { cause: "agent-down", fromMs: ago(30), toMs: ago(1) })]);
    expect(await flows("--peer 192.0.2.99 --until 25m")).toMatchObject({
      code: 1,
      out: expect.stringContaining("agent-down"),
    });
    expect(await flows("--peer 192.0.2.99 --until 35m")).toMatchObject({ code: 0, out: "No connection events.\n" });
  });
});

describe("--by", () => {
  it("prints counts and bytes, counts a repeat once, and marks sums that lack bytes", async () => {
    await publish(connections.slice(0, 1).flatMap(eventTexts));
    expect((await flows("--by peer --limit 3")).out).toBe(
      [
        "PEER           OPENED  CLOSED  BYTES IN  BYTES OUT",
        "198.51.100.7        2       2     1,500      3,000",
        "192.0.2.1           1       0      >= 0       >= 0",
        "198.51.100.70       1       1      >= 0       >= 0",
        "others              1       1         7         14",
        "The bytes of 1 closed connection were not counted.",
        "The bytes of a connection count when it closes.\n",
      ].join("\n"),
    );
    expect(JSON.parse((await flows("--by end --port 443 --json")).out)).toEqual({
      by: "end",
      groups: [
        { end: "closed", closed: 1, withoutBytes: 0, bytesIn: 1_000, bytesOut: 2_000 },
        { end: "reset", closed: 1, withoutBytes: 0, bytesIn: 7, bytesOut: 14 },
        { end: "timed-out", closed: 1, withoutBytes: 1, bytesInAtLeast: 0, bytesOutAtLeast: 0 },
      ],
      gapCount: 0,
      gaps: [],
    });
  });

  it("calls no sum complete if the history is too short", async () => {
    await manager.streams.purge(stream, { keep: 1 });
    expect((await flows("--by port")).out).toMatch(
      /\(expired\)\n.*\ntcp\/443 +1 +1 +>= 7 +>= 14\n.*because of the gaps/,
    );
  });
});

describe("a question that reaches further than the history gets a gap (T12)", () => {
  const gap = { code: 1, out: expect.stringMatching(/^\S+ +gap .*\(expired\)\n$/) };

  it("after a limit was raised again", async () => {
    for (const max_bytes of [1_000, 2 ** 28]) await manager.streams.update(stream, { max_bytes });
    expect(await flows(`${storedAddress} --peer 198.51.100.7`)).toMatchObject(gap);
  });

  it("after a purge of everything", async () => {
    await manager.streams.purge(stream);
    expect(await flows("--until 30m")).toMatchObject(gap);
  });

  it("if the stream is younger than the cluster, and not if they began together", async () => {
    await manager.streams.add({ name: "BATON_AUDIT" });
    const first = async (): Promise<unknown> => {
      const delivery = { manager, follow: false, signal: AbortSignal.timeout(minuteMs) };
      const [received] = await Array.fromAsync(
        deliver(connectionTopic(), { ...delivery, from: { since: new Date(0) } }),
      );
      return received?.message;
    };
    expect(await first()).toMatchObject({ event: "opened" });
    const created = new Date(ago(10)).toISOString();
    const info = manager.streams.info.bind(manager.streams);
    using _older = vi
      .spyOn(manager.streams, "info")
      .mockImplementation(async (name) => ({ ...(await info(name)), ...(name !== stream && { created }) }));
    expect(await first()).toMatchObject({ event: "gap", cause: "stream-lost", from: created });
  });
});
