/**
 * Usage: KIND ADDRESS PORT [EVERY_MS]. Asks a server for its name, and prints it. With EVERY_MS it asks again and again, each time
 * from a new socket, and prints a line for each answer or failure.
 */
import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";

const [kind = "", host = "", port = "", everyMs] = process.argv.slice(2);
const limitMs = 6_000;
const repeatMs = 500;
const request = "GET / HTTP/1.0\r\n\r\n";

/** Returns the last line that the server sends before it closes. */
async function converse(opening: (local: string, localPort: number) => string): Promise<string> {
  const socket = connect({ host, port: Number(port), signal: AbortSignal.timeout(limitMs) });
  await once(socket, "connect");
  socket.write(opening(socket.localAddress ?? "", socket.localPort ?? 0));
  const name = (await text(socket)).split("\n").at(-1);
  if (!name) throw new Error("closed without an answer");
  return name;
}

async function exchangeDatagrams(): Promise<string> {
  await using socket = createSocket("udp4");
  // A connected socket discards the answers of other addresses.
  await new Promise<void>((done) => socket.connect(Number(port), host, done));
  const answer = new Promise<string>((resolve, reject) => {
    socket.on("message", (text) => resolve(String(text))).on("error", () => undefined);
    AbortSignal.timeout(limitMs).addEventListener("abort", () => reject(new Error("no answer")));
  });
  const send = (): void => socket.send("who");
  using _repetition = setInterval(send, repeatMs);
  send();
  return await answer;
}

/** A resolver gives up at "port unreachable", so its user asks again. */
async function resolve(attempts = limitMs / repeatMs): Promise<string> {
  const resolver = new Resolver({ timeout: repeatMs, tries: 1 });
  resolver.setServers([`${host}:${port}`]);
  try {
    return (await resolver.resolveTxt("who.test")).flat().join();
  } catch (error) {
    if (attempts <= 1) throw error;
    await new Promise((done) => setTimeout(done, repeatMs));
    return await resolve(attempts - 1);
  }
}

const kinds = {
  http: () => converse(() => request),
  greeting: () => converse(() => ""),
  proxy: () => converse((local, localPort) => `PROXY TCP4 ${local} ${host} ${localPort} ${port}\r\n${request}`),
  datagram: exchangeDatagrams,
  dns: () => resolve(),
};
export type ClientKind = keyof typeof kinds;

const ask = kinds[kind as ClientKind];
if (everyMs === undefined) console.log(await ask());
else setInterval(() => ask().then(console.log, (error: unknown) => console.log(`failed: ${error}`)), Number(everyMs));
