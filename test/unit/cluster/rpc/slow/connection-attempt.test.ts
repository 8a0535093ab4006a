import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { describe, expect, it, onTestFinished } from "vitest";
import { HealthClient } from "../../../../../src/cluster/gen/grpc/health/v1/health.ts";
import { dial, unary } from "../../../../../src/cluster/rpc/client/client.ts";
import { causeOf, fromServiceError, wasNeverSent } from "../../../../../src/cluster/rpc/codec/errors.ts";
import { deafPort } from "../../../../support/deaf-port.ts";
import { until } from "../../../../support/until.ts";

async function failureOf(client: HealthClient) {
  const bounds = { signal: new AbortController().signal, deadlineMs: 25_000 };
  return fromServiceError(await unary(client, "check", { service: "" }, bounds).catch((error: unknown) => error));
}

describe("a gRPC client's attempt to connect", { timeout: 60_000 }, () => {
  it("ends if its packets are dropped, and the next attempt has a new socket (B9)", async () => {
    await using deaf = await deafPort();
    const client = dial(HealthClient, `127.0.0.1:${deaf.port}`);
    onTestFinished(() => client.close());
    const failing = failureOf(client);
    await until("the first attempt", 10_000, () => deaf.attempts().length > 0);
    const [first] = deaf.attempts();
    const failure = await failing;
    expect(causeOf(failure)).toBe("no connection within 5 s");
    expect(wasNeverSent(failure)).toBe(true);
    await until("the second attempt", 10_000, () => deaf.attempts().some((one) => one !== first));
    expect(deaf.attempts()).toHaveLength(1);
  });

  it("ends at a server that accepts the connection and says nothing", async () => {
    const accepted: Socket[] = [];
    const server = createServer((socket) => accepted.push(socket.on("error", () => undefined).resume()));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const client = dial(HealthClient, `127.0.0.1:${(server.address() as AddressInfo).port}`);
    onTestFinished(() => {
      client.close();
      for (const socket of accepted) socket.destroy();
      server.close();
    });
    expect(causeOf(await failureOf(client))).toContain("no greeting within 10 s");
    await until("the client has closed it and come again", 10_000, () => accepted[0]?.closed && accepted.length > 1);
  });
});
