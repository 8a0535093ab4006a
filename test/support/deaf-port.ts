/** A port on loopback whose kernel drops every SYN, as a firewall would: its queue of connections is full. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { Worker } from "node:worker_threads";

const listener = `
  const { parentPort, workerData } = require("node:worker_threads");
  const server = require("node:net").createServer().listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
    parentPort.postMessage(server.address().port);
    Atomics.wait(workerData, 0, 0);
    process.exit();
  });`;
const synSent = "02";

export interface DeafPort extends AsyncDisposable {
  readonly port: number;
  /** The local ends of the sockets that wait for an answer to their SYN. */
  attempts(): readonly string[];
}

export async function deafPort(): Promise<DeafPort> {
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(listener, { eval: true, workerData: gate, execArgv: [] });
  const [port] = (await once(worker, "message")) as [number];
  // The kernel queues one connection more than the backlog.
  const queued = [0, 1].map(() => connect(port, "127.0.0.1").on("error", () => undefined));
  await Promise.all(queued.map((socket) => once(socket, "connect")));
  const remote = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  return {
    port,
    attempts: () =>
      readFileSync("/proc/net/tcp", "utf8")
        .split("\n")
        .map((line) => line.trim().split(/\s+/))
        .filter(([, , to, state]) => to === remote && state === synSent)
        .map(([, from = ""]) => from),
    async [Symbol.asyncDispose]() {
      for (const socket of queued) socket.destroy();
      Atomics.store(gate, 0, 1);
      Atomics.notify(gate, 0);
      await worker.terminate();
    },
  };
}
