/** Forwarded ports with real sockets, and the relay as a process. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { LocalPorts } from "../../../../src/sdk/testing/forwarding/local-ports.ts";
import { Tunnel } from "../../../../src/sdk/testing/forwarding/tunnel.ts";
import { repositoryRoot } from "../../../check/files.ts";

const address = "127.0.0.1";
const patient = { timeout: 60_000 };

async function startRelay() {
  const relay = spawn(process.execPath, ["services/containers/relay.ts"], { cwd: repositoryRoot });
  await once(relay.stdout, "data");
  const ports = new LocalPorts(new Tunnel(relay.stdout, relay.stdin));
  onTestFinished(() => {
    ports[Symbol.dispose]();
    relay.kill("SIGKILL");
  });
  return { relay, ports };
}

async function forwardedServer() {
  const { relay, ports } = await startRelay();
  const tidy = (socket: Socket): Socket => {
    onTestFinished(() => void socket.destroy());
    return socket.on("error", () => {});
  };
  const listener = createServer({ allowHalfOpen: true }, tidy).listen(0, address);
  onTestFinished(() => void listener.close());
  await once(listener, "listening");
  const local = await ports.forward({ protocol: "tcp", address, port: (listener.address() as AddressInfo).port });
  const open = (): Socket => tidy(connect({ host: local.host, port: local.port, allowHalfOpen: true }));
  const pair = async () => {
    const client = open();
    const [server] = (await once(listener, "connection")) as [Socket];
    return { client, server };
  };
  return { relay, ports, listener, local, open, pair };
}

/** "end", or the code of the error. The empty write finds a reset that Node.js has reported as an end. */
function endOf(socket: Socket): Promise<string | undefined> {
  return new Promise((resolve) => {
    socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code));
    socket.on("end", () => socket.write("", (error) => error ?? resolve("end"))).resume();
  });
}

describe("a forwarded port", () => {
  it("carries many windows of data, and an answer after the client's end", async () => {
    const { client, server } = await (await forwardedServer()).pair();
    const sent = randomBytes(8 * 2 ** 20);
    client.end(sent);
    server.end(await buffer(server.iterator({ destroyOnReturn: false })));
    expect((await buffer(client)).equals(sent)).toBe(true);
  });

  it("shows an end as an end and a reset as a reset, in both directions", async () => {
    const { pair } = await forwardedServer();
    for (const [method, expected] of [
      ["end", "end"],
      ["resetAndDestroy", "ECONNRESET"],
    ] as const) {
      const [one, other] = [await pair(), await pair()];
      one.server[method]();
      other.client[method]();
      expect(await Promise.all([endOf(one.client), endOf(other.server)])).toEqual([expected, expected]);
    }
  });

  it("shows a reset that reaches the relay together with data", async () => {
    const { relay, pair } = await forwardedServer();
    const { client, server } = await pair();
    client.write("hello");
    await once(server, "data");
    relay.kill("SIGSTOP");
    server.write("last words");
    await once(server.resetAndDestroy(), "close");
    relay.kill("SIGCONT");
    expect((await Promise.all([once(client, "data"), endOf(client)])).map(String)).toEqual([
      "last words",
      "ECONNRESET",
    ]);
  });

  it("holds back a server whose client does not read, and no other connection", async () => {
    const { pair } = await forwardedServer();
    const [stalled, other] = [await pair(), await pair()];
    const chunk = Buffer.alloc(48 * 2 ** 20);
    stalled.server.write(chunk);
    other.server.end(Buffer.concat([chunk, chunk]));
    expect(await endOf(other.client)).toBe("end");
    expect(stalled.server.writableLength).toBeGreaterThan(0);
  });

  it("resets a client that the server refuses, and all clients when the relay is killed", async () => {
    const { relay, listener, open, pair } = await forwardedServer();
    const { client } = await pair();
    listener.close();
    expect(await endOf(open())).toBe("ECONNRESET");
    relay.kill("SIGKILL");
    expect([await endOf(client), await endOf(open())]).toEqual(["ECONNRESET", "ECONNRESET"]);
  });

  it("knows whether the relay has opened the clients' connections, and ends them when it closes", async () => {
    const { relay, ports, local, open } = await forwardedServer();
    relay.kill("SIGSTOP");
    const client = open();
    await once(client, "connect");
    await expect(ports.untilOpened(AbortSignal.timeout(100))).rejects.toThrow("aborted");
    relay.kill("SIGCONT");
    await ports.untilOpened(AbortSignal.timeout(patient.timeout));
    local.close();
    expect(await endOf(client)).toBe("end");
  });

  it("gives each UDP client a flow of its own", async () => {
    const { ports } = await startRelay();
    await using server = createSocket("udp4").bind(0, address);
    server.on("message", (_, { port }) => server.send(String(port), port, address));
    await once(server, "listening");
    const local = await ports.forward({ protocol: "udp", address, port: server.address().port });
    await using one = createSocket("udp4");
    await using other = createSocket("udp4");
    const seen: string[] = [];
    for (const client of [one, other, one]) {
      client.send("which port?", local.port, local.host);
      seen.push(String((await once(client, "message"))[0]));
    }
    expect(seen.map((port) => seen.indexOf(port))).toEqual([0, 1, 0]);
  });
});
