/** A client that logs each of its connections, and its server. Neither uses anything of baton. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { serveCalls } from "../kernel/actor.ts";

export interface Logged {
  readonly address: string;
  readonly port: number;
  readonly peer: string;
  readonly peerPort: number;
  /** The name with which the server has greeted. */
  readonly instance: string;
  readonly end: "closed" | "reset";
  /** The periods in which the connection began and ended. */
  readonly opening: readonly [fromMs: number, toMs: number];
  readonly closing: readonly [fromMs: number, toMs: number];
}

/** The last leaves the client's port in TIME_WAIT, so the kernel chooses that port. */
const endings = ["server closes", "client resets", "server resets", "client closes"] as const;
type Ending = (typeof endings)[number];

const port = 7100;
const firstOwnPort = 20_000;
/** The number of lengths has no common factor with that of the endings, so all pairs occur. */
const lengthsMs = [0, 0, 0, 2, 0, 0, 20, 0, 0, 0, 300];

/** Less than the time limit of a call, so that `stop` can name the connection. */
const silenceMaxMs = 100_000;

const log: Logged[] = [];
const failures: string[] = [];
const held = new Map<string, () => Promise<unknown>>();
const workers: Promise<void>[] = [];
let isRunning = false;

/** Returns the function that ends the connection. */
async function open(address: string, ending: Ending, localPort?: number): Promise<() => Promise<void>> {
  const beganMs = Date.now();
  const socket = connect({ host: address, port, ...(localPort && { localPort }) });
  const closed = new Promise<boolean>((resolve) => socket.on("error", () => undefined).once("close", resolve));
  const failIfSilent = (step: string): void => {
    const since = new Date().toISOString();
    socket.removeAllListeners("timeout").setTimeout(silenceMaxMs, () => {
      failures.push(`port ${socket.localPort} has waited since ${since} for ${step} from ${address}`);
      socket.destroy(new Error("no answer"));
    });
  };
  failIfSilent("the greeting");
  const [greeting] = await once(socket, "data");
  socket.setTimeout(0);
  const opening = [beganMs, Date.now()] as const;
  const ends = { address, port, peer: socket.localAddress ?? "", peerPort: socket.localPort ?? 0 };
  return async () => {
    const endingMs = Date.now();
    failIfSilent(`the end (${ending})`);
    if (ending === "client resets") socket.resetAndDestroy();
    else if (ending === "client closes") socket.end();
    else socket.write(ending);
    if ((await closed) !== (ending === "server resets")) failures.push(`${JSON.stringify(ends)}: ${socket.errored}`);
    const end = ending.endsWith("resets") ? "reset" : "closed";
    log.push({ ...ends, instance: String(greeting), end, opening, closing: [endingMs, Date.now()] });
  };
}

async function work(address: string, worker: number): Promise<void> {
  for (let turn = worker; isRunning; turn++) {
    const ending = endings[turn % endings.length] as Ending;
    try {
      const end = await open(address, ending, ending === "client closes" ? undefined : firstOwnPort + worker);
      const lengthMs = lengthsMs[turn % lengthsMs.length];
      if (lengthMs) await delay(lengthMs);
      await end();
    } catch (error) {
      // The port's last connection still waits for an acknowledgement. The client has sent nothing.
      if (!/EADDRINUSE|EADDRNOTAVAIL/.test(String(error))) failures.push(String(error));
    }
  }
}

const calls = {
  async serve(name: string): Promise<void> {
    const server = createServer((socket) => {
      socket.on("error", () => undefined).write(name);
      socket.on("data", (ending) => (String(ending) === "server resets" ? socket.resetAndDestroy() : socket.end()));
    });
    await once(server.listen({ port, host: "::", backlog: 4096 }), "listening");
  },
  /** Each worker makes one connection after the other, most from the same port. */
  start(addresses: readonly string[], count: number): void {
    isRunning = true;
    for (let left = count; left > 0; left--)
      workers.push(work(addresses[left % addresses.length] ?? "", workers.length));
  },
  /** Opens connections with every ending, which last until `release`. */
  async hold(group: string, addresses: readonly string[]): Promise<void> {
    const opening = addresses.flatMap((address) => [...endings, ...endings].map((ending) => open(address, ending)));
    const ends = await Promise.all(opening);
    held.set(group, () => Promise.all(ends.map((end) => end())));
  },
  release: async (group: string): Promise<void> => void (await held.get(group)?.()),
  ended: (): number => log.length,
  async stop(): Promise<{ readonly log: readonly Logged[]; readonly failures: readonly string[] }> {
    isRunning = false;
    await Promise.all(workers.splice(0));
    return { log: log.splice(0), failures: failures.splice(0) };
  },
};

export type TrafficCalls = typeof calls;

serveCalls(calls);
