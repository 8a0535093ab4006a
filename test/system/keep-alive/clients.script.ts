/**
 * Clients that stay connected:  clients.script.ts ADDRESS KIND...
 * Each prints a line "KIND HOST" for each answer, and "KIND failed: WHY" for each failure.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { Agent, get, type IncomingMessage } from "node:http";
import { connect as connectHttp2, constants } from "node:http2";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { downloadLine, ports, quietMs } from "./protocol.ts";

const [host = "", ...kinds] = process.argv.slice(2);
const pauseMs = 100;
const answerMs = 20_000;

type Say = (outcome: string) => void;

async function keepAsking(say: Say, ask: () => Promise<string>, betweenMs = pauseMs): Promise<never> {
  for (; ; await delay(betweenMs)) say(await ask().catch((error: unknown) => `failed: ${error}`));
}

/** `repeats`: as a browser does, it repeats a request whose reused connection closes before the answer. */
function pool(say: Say, repeats: boolean, betweenMs = pauseMs): void {
  for (let connection = 0; connection < 8; connection++) {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const ask = async (): Promise<string> => {
      const request = get({ host, port: ports.http1, agent, signal: AbortSignal.timeout(answerMs) });
      const [response] = (await once(request, "response").catch((error: NodeJS.ErrnoException) => {
        if (repeats && request.reusedSocket && error.code === "ECONNRESET") return [];
        throw error;
      })) as [IncomingMessage?];
      if (response === undefined) return await ask();
      if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`);
      return await text(response);
    };
    void keepAsking(say, ask, betweenMs);
  }
}

/** It repeats only a request that the server has refused unread, as RFC 9113 allows. */
function http2(say: Say): void {
  const open = () => {
    const opened = connectHttp2(`http://${host}:${ports.http2}`);
    const state = { opened, lastId: Number.POSITIVE_INFINITY };
    opened.on("goaway", (_code, lastId: number) => {
      state.lastId = lastId;
    });
    opened.on("error", (error) => Number.isFinite(state.lastId) || say(`failed: ${error}`));
    return state;
  };
  let session = open();
  const ask = async (): Promise<string> => {
    if (session.opened.closed || session.opened.destroyed) session = open();
    const own = session;
    const stream = own.opened.request({ ":path": "/" }, { signal: AbortSignal.timeout(answerMs) });
    let status: number | undefined;
    stream.on("response", (headers) => {
      status = headers[":status"];
    });
    const body = await text(stream).catch((error: unknown) => `failed: ${error}`);
    if (status === 200) return body;
    if (stream.rstCode === constants.NGHTTP2_REFUSED_STREAM || (stream.id ?? 0) > own.lastId) return await ask();
    throw new Error(`status ${status}: ${body}`);
  };
  void keepAsking(say, ask);
}

async function download(say: Say): Promise<void> {
  const request = get({ host, port: ports.http1, path: "/download", agent: false });
  const [response] = (await once(request, "response")) as [IncomingMessage];
  say(String(response.headers["x-host"]));
  const lines = (await text(response)).split(/(?<=\n)/);
  say(response.complete && lines.every((line, index) => line === downloadLine(index)) ? "complete" : "failed: damaged");
}

function session(say: Say): void {
  const socket = createSocket("udp4");
  const send = async (): Promise<void> => {
    socket.send("hello");
    const signal = AbortSignal.timeout(quietMs / 2);
    say(
      String(
        await once(socket, "message", { signal }).then(
          ([name]) => name,
          (error) => `failed: ${error}`,
        ),
      ),
    );
  };
  socket.connect(ports.udp, host, () => {
    void send();
    setInterval(send, quietMs);
  });
}

/** Connects again after the code 1012. */
function webSocket(say: Say): void {
  const socket = new WebSocket(`ws://${host}:${ports.http1}/`);
  const timer = setInterval(() => socket.readyState === WebSocket.OPEN && socket.send("hello"), pauseMs);
  socket.addEventListener("message", ({ data }) => say(String(data)));
  socket.addEventListener("close", ({ code }) => {
    clearInterval(timer);
    if (code !== 1012) say(`failed: code ${code}`);
    webSocket(say);
  });
}

async function grpc(say: Say): Promise<void> {
  const { Client, credentials } = await import("@grpc/grpc-js");
  const client = new Client(`${host}:${ports.grpc}`, credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
  const ask = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const options = { deadline: Date.now() + answerMs };
      client.makeUnaryRequest(
        "/app/Who",
        (word: string) => Buffer.from(word),
        String,
        "hello",
        options,
        (error, name) => (error ? reject(error) : resolve(name ?? "")),
      );
    });
  await keepAsking(say, ask);
}

/** Asks once, and then says nothing more. */
function idle(say: Say): void {
  const socket = connect(ports.http1, host).on("error", (error) => say(`failed: ${error}`));
  socket.write("GET / HTTP/1.1\r\nHost: app\r\n\r\n");
  socket.once("data", () => say("connected"));
}

const clients = {
  pool: (say: Say) => pool(say, false),
  slowPool: (say: Say) => pool(say, false, quietMs),
  browsers: (say: Say) => pool(say, true),
  ...{ http2, download, session, webSocket, grpc, idle },
} as const;
export type ClientKind = keyof typeof clients;

for (const kind of kinds) {
  const say: Say = (outcome) => console.log(`${kind} ${outcome}`);
  void Promise.resolve(clients[kind as ClientKind](say)).catch((error: unknown) => say(`failed: ${error}`));
}
