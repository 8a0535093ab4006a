/** The frames of a stream, and a transport on loopback. */
import type { Socket } from "node:net";
import { PassThrough } from "node:stream";
import { describe, expect, it } from "vitest";
import { hostPortOf } from "../../../../src/cluster/gossip/address.ts";
import { FrameReader, frameOf } from "../../../../src/cluster/gossip/io/frames.ts";
import { openSockets } from "../../../../src/cluster/gossip/io/sockets.ts";
import { frameBytesMax, noTraffic, type Transport } from "../../../../src/cluster/gossip/io/transport.ts";
import { until } from "../../../support/until.ts";

describe("a stream", () => {
  const frame = (text: string): number[] => [...frameOf(Buffer.from(text))];

  it.each<[string, number[][], string[]]>([
    ["frames in one chunk", [[...frame("one"), ...frame("two"), ...frame("")]], ["one", "two", ""]],
    ["a frame in single bytes", frame("one").map((byte) => [byte]), ["one"]],
    ["a part of a frame", [frame("one"), frame("two").slice(0, -1)], ["one", "the stream ended within a frame"]],
    ["the largest length", [[0, 128, 0, 0]], ["the stream ended within a frame"]],
    ["a larger length", [[0, 128, 0, 1]], ["a frame has 8388609 bytes; the maximum is 8388608"]],
  ])("with %s is read to its end or its fault", async (_what, chunks, expected) => {
    const reader = new FrameReader(PassThrough.from(chunks.map((bytes) => Buffer.from(bytes))) as Socket);
    const read: string[] = [];
    try {
      for (let next = await reader.next(); next !== undefined; next = await reader.next()) read.push(String(next));
    } catch (error) {
      read.push((error as Error).message);
    }
    expect(read).toEqual(expected);
  });

  it("passes its error to the reader, and ends if the peer sends too far ahead", async () => {
    const [broken, full] = [new PassThrough(), new PassThrough()];
    const [reader] = [broken, full].map((stream) => new FrameReader(stream as unknown as Socket));
    broken.destroy(new Error("reset"));
    await expect(reader?.next()).rejects.toThrow("reset");
    full.emit("data", Buffer.allocUnsafe(frameBytesMax + 4));
    expect(full.destroyed).toBe(false);
    full.emit("data", Buffer.of(0));
    expect(full.destroyed).toBe(true);
  });
});

describe("a transport", () => {
  const open = (port = 0): Promise<Transport> => openSockets({ host: "127.0.0.1", port });
  const hello = Buffer.from("hello");

  it("carries and counts packets and the three frames of an exchange", async () => {
    await using caller = await open();
    await using callee = await open();
    const heard: string[] = [];
    callee.start({
      packet: (from, bytes) => heard.push(`${bytes} from ${from}`),
      frame: (_from, bytes) => (heard.push(String(bytes)) === 1 ? Buffer.from("hi") : undefined),
    });
    await caller.dial(callee.address, hello, 60_000, (reply) => Buffer.from(`${reply}!`));
    caller.send(callee.address, hello);
    await until("all has arrived", 60_000, () => heard.length === 3);
    expect(heard.sort()).toEqual(["hello", `hello from ${caller.address}`, "hi!"]);
    expect(caller.counters).toEqual({
      ...noTraffic(),
      packetsSent: 1,
      packetBytesSent: 5,
      streamsOpened: 1,
      streamBytesSent: 8,
      streamBytesReceived: 2,
    });
    expect(callee.counters).toEqual({
      ...noTraffic(),
      packetsReceived: 1,
      packetBytesReceived: 5,
      streamsAccepted: 1,
      streamBytesSent: 2,
      streamBytesReceived: 8,
    });
    await expect(caller.dial(callee.address, hello, 60_000, () => undefined)).rejects.toThrow("without an answer");
  });

  it("holds its port until it is closed, and then drops packets", async () => {
    await using first = await open();
    const { port } = hostPortOf(first.address);
    await expect(open(port)).rejects.toThrow("EADDRINUSE");
    await first[Symbol.asyncDispose]();
    first.send(first.address, hello);
    expect(first.counters).toMatchObject({ packetsSent: 0, packetsDropped: 1 });
  });

  it("refuses more than 128 streams and 1,024 waiting packets", async () => {
    await using transport = await open();
    for (let count = 0; count < 1_025; count++) transport.send(transport.address, hello);
    const dial = (): Promise<void> => transport.dial(transport.address, hello, 60_000, () => undefined);
    await Promise.allSettled(Array.from({ length: 129 }, dial));
    await expect(dial()).rejects.toThrow();
    expect(transport.counters).toMatchObject({
      packetsSent: 1_024,
      packetsDropped: 1,
      streamsOpened: 129,
      streamsRefused: 1,
      streamsAccepted: 0,
    });
  });
});
