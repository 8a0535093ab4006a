/** Both ends of connections that send all the time. It notes when the client's ends are reset. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { serveCalls } from "../../system/kernel/actor.ts";

const port = 6_000;
const intervalMs = 20;
const resets: Promise<number>[] = [];

const calls = {
  async serve(): Promise<void> {
    await once(createServer((socket) => socket.on("error", () => {}).pipe(socket)).listen(port), "listening");
  },

  async open(address: string): Promise<void> {
    const socket = connect({ host: address, port, noDelay: true }).resume();
    await once(socket, "connect");
    const timer = setInterval(() => socket.write("x"), intervalMs);
    resets.push(
      once(socket, "error")
        .then(Date.now)
        .finally(() => clearInterval(timer)),
    );
  },

  /** The time of each reset, in milliseconds since 1970. */
  resets: (): Promise<number[]> => Promise.all(resets),
};

export type ResetCalls = typeof calls;

serveCalls(calls);
