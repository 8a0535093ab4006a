/** `baton/events` on a real NATS server, with streams like the coordinators'. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { connectBus, type NatsBus } from "../../../src/cluster/bus/nats.ts";
import { clusterStream } from "../../../src/cluster/membership/events.ts";
import { remapStreamName, remapSubject } from "../../../src/coordinator/events/remap-feed.ts";
import type { RemapPhase } from "../../../src/core/api/remap.ts";
import { remapToText } from "../../../src/core/api/remap-json.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { BatonEvents } from "../../../src/sdk/events/events.ts";
import { consumersOf } from "../../support/consumers.ts";
import { startNatsServer, type TestNatsServer } from "../../support/nats-server.ts";
import { freshRemap } from "../../unit/cluster/rpc/remap-samples.ts";

const waitMs = 30_000;
const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

describe("a subscription", () => {
  let server: TestNatsServer;
  let bus: NatsBus;
  let events: BatonEvents;

  const publishPhase = (phase: RemapPhase, id = "r1"): Promise<bigint> => {
    const data = encode(remapToText({ ...freshRemap, id, phase }));
    return bus.publish(remapSubject(id), data, { messageId: `${id} ${phase}`, signal: AbortSignal.timeout(waitMs) });
  };
  const publishEvent = (event: string, fields: object): Promise<bigint> => {
    const data = encode(JSON.stringify({ event, at: "2026-01-31T12:00:00.000Z", ...fields }));
    return bus.publish(`baton.cluster.${event}`, data, { messageId: event, signal: AbortSignal.timeout(waitMs) });
  };

  beforeAll(async () => {
    server = await startNatsServer();
    bus = connectBus({ servers: server.servers, name: "test" });
    const limits = { maxAgeMs: 3_600_000, maxBytes: 1_048_576, duplicateWindowMs: 120_000, replicas: 1 } as const;
    const signal = AbortSignal.timeout(waitMs);
    await bus.ensureStream({ name: remapStreamName, subjects: ["baton.remaps.*"], ...limits }, signal);
    await bus.ensureStream({ ...clusterStream, ...limits }, signal);
    events = await BatonEvents.connect(server.servers);
  });

  afterAll(async () => {
    await events?.close();
    await bus?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  it("begins with the newest state of each remap, and continues when NATS has restarted", async () => {
    for (const phase of ["preparing", "arming"] as const) await publishPhase(phase);
    await publishPhase("draining", "r2");
    const signal = AbortSignal.timeout(waitMs);
    const seen: string[] = [];
    for await (const { message } of events.remaps({ from: "latest", signal })) {
      seen.push(`${message.id} ${message.phase}`);
      if (seen.length === 2) {
        await server.kill();
        await server.start();
        await publishPhase("switching");
      }
      if (seen.length === 3) break;
    }
    expect(seen).toEqual(["r1 arming", "r2 draining", "r1 switching"]);
  });

  it("continues after the last message that was handled", async () => {
    const phases: string[] = [];
    for await (const { message } of events.remaps({ from: { after: 1 }, id: "r1" })) {
      phases.push(message.phase);
      if (phases.length === 2) break;
    }
    expect(phases).toEqual(["arming", "switching"]);
  });

  it("skips events of later versions", async () => {
    await publishEvent("shard-renamed", { shard: 7 });
    await publishEvent("shard-unpin", { shard: 7, epoch: 3, by: "ops" });
    for await (const { message } of events.cluster({ from: "all" })) {
      expect(message).toMatchObject({ event: "shard-unpin", shard: 7 });
      break;
    }
  });

  it("misses nothing that is published after a lost connection, also before its first message", async () => {
    const signal = AbortSignal.timeout(waitMs);
    const manager = await (await bus.connection(signal)).jetstreamManager();
    const consumers = async (): Promise<readonly string[]> =>
      (await consumersOf(manager, clusterStream.name)).map(({ name }) => name);
    const before = await consumers();
    const subscription = events.cluster({ signal });
    const next = subscription.next();
    await waitFor(async () => (await consumers()).some((name) => !before.includes(name)), {
      signal,
      timeoutMs: waitMs,
      what: "the subscription",
    });
    await server.kill();
    await server.start();
    await publishEvent("shard-move", { shard: 9, epoch: 4, by: "ops", to: "tracker2" });
    expect((await next).value).toMatchObject({ message: { event: "shard-move", shard: 9 } });
    await subscription.return();
  });

  it("ends with the reason of its signal", async () => {
    const controller = new AbortController();
    const next = events.cluster({ signal: controller.signal }).next();
    controller.abort(new Error("enough"));
    await expect(next).rejects.toThrow("enough");
  });

  it("names the stream that is missing, and who creates it", async () => {
    await expect(events.audit().next()).rejects.toThrow("NATS has no stream BATON_AUDIT: start a coordinator");
  });
});
