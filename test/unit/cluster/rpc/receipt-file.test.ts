/** A node's receipts on its disk, and their way from and to a coordinator. */
import { mkdtempSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pino from "pino";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { NodeClient } from "../../../../src/cluster/rpc/client/node-client.ts";
import { ReceiptFile, receiptFileIn } from "../../../../src/cluster/rpc/client/receipt-file.ts";
import { desiredStateCodec } from "../../../../src/cluster/rpc/codec/desired-state.ts";
import { type NodeStream, nodeService } from "../../../../src/cluster/rpc/server/node-stream.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { noWatermark, ReceiptBook, type Receipts } from "../../../../src/core/node/receipts.ts";
import { projection } from "../../../support/fake-cluster.ts";
import { FakeNode } from "../../../support/fake-node.ts";

const log = pino({ level: "silent" });
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-t-receipts-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function part(watermark: string, texts: Readonly<Record<string, string>>, reset = false): Receipts {
  const receipts = Object.entries(texts).map(([address, text]) => ({ address, data: Buffer.from(text) }));
  return { receipts, watermark: Buffer.from(watermark), reset, more: false };
}

function contentOf(book: ReceiptBook): readonly [string, Readonly<Record<string, string>>] {
  const receipts = [...book.parts()].flatMap((each) => each.receipts);
  const texts = Object.fromEntries(receipts.map(({ address, data }) => [address, Buffer.from(data).toString()]));
  return [Buffer.from(book.watermark).toString(), texts];
}

async function write(file: ReceiptFile, ...parts: readonly Receipts[]): Promise<void> {
  for (const each of parts) {
    file.add(each);
    await file[Symbol.asyncDispose]();
  }
}

describe("the file of receipts", () => {
  const stored = () => contentOf(new ReceiptFile(directory, log));

  it("has the newest receipt of each address after a restart, and none from before a reset", async () => {
    await write(new ReceiptFile(directory, log), part("1", { a: "old", b: "b" }), part("2", { a: "new" }));
    expect(stored()).toEqual(["2", { a: "new", b: "b" }]);
    await write(new ReceiptFile(directory, log), part("3", { c: "c" }), part("4", { d: "d" }, true));
    expect(stored()).toEqual(["4", { d: "d" }]);
  });

  it("has the earlier watermark if its last write was torn, and goes on from there", async () => {
    await write(new ReceiptFile(directory, log), part("1", { a: "old" }), part("2", { a: "new" }));
    truncateSync(receiptFileIn(directory), statSync(receiptFileIn(directory)).size - 1);
    expect(stored()).toEqual(["1", { a: "old" }]);
    await write(new ReceiptFile(directory, log), part("3", { b: "b" }));
    expect(stored()).toEqual(["3", { a: "old", b: "b" }]);
  });

  it("does not grow with the number of changes", async () => {
    const parts = Array.from({ length: 40 }, (_, n) => part(`${n}`, { a: "x".repeat(100_000) }));
    await write(new ReceiptFile(directory, log), ...parts);
    expect(statSync(receiptFileIn(directory)).size).toBeLessThan(1_400_000);
  });
});

it("the receipts of 10,000 addresses reach a gateway before its state, and come back whole (F12)", async () => {
  const endpoint = `unix:${join(directory, "socket")}`;
  const addresses = Array.from({ length: 10_000 }, (_, n) => `198.18.${n >> 8}.${n & 255}`);
  const greeted = Promise.withResolvers<NodeStream>();
  const end = new AbortController();
  const service = nodeService((hello, stream) => {
    if (hello.receiptCover?.length === 0) greeted.resolve(stream);
    return { kind: "waits", listener: { status() {}, closed() {} } };
  });
  await using _server = await serveGrpc({
    endpoints: [endpoint],
    services: [service],
    signal: end.signal,
    ready: () => true,
  });
  const receipts = new ReceiptBook();
  await using client = new NodeClient({
    ...{ endpoints: [endpoint], codec: desiredStateCodec("gateway"), receipts, onEvent() {} },
    hello: () => new FakeNode("gw1", "gateway", 1).hello(),
  });
  const stream = await greeted.promise;
  stream.sendReceipts({
    addresses,
    read: (address) => Buffer.from(address.repeat(12)),
    watermark: Buffer.from("all"),
    reset: true,
  });
  const fence = { term: 1n, leader: "c1", generation: 1n, digest: "ab".repeat(32) };
  stream.send({ kind: "gateway", fence, state: { ...projection, mappings: [], accepts: [], proofs: [] } });
  await client.states(end.signal).next();
  const [watermark, texts] = contentOf(receipts);
  expect([watermark, Object.keys(texts)]).toEqual(["all", addresses]);

  const back = new ReceiptBook();
  stream.askReceipts((each) => back.add(each));
  await vi.waitFor(() => expect(back.watermark).not.toBe(noWatermark), 30_000);
  expect(contentOf(back)).toEqual([watermark, texts]);
});
