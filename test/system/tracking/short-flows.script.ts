/** Opens short connections, or asks UDP questions from new ports. One thread is client and server, in two namespaces. */
import type { Path } from "../../bench/cost/loads.ts";
import * as call from "../../bench/cost/system-calls.ts";
import { endpoint } from "../../support/blocking-sockets.ts";
import { serveCalls } from "../kernel/actor.ts";

export interface Burst {
  readonly protocol: "tcp" | "udp";
  readonly count: number;
  /** The thread falls behind if the machine is too slow for it. */
  readonly perSecond: number;
}

export interface BurstResult {
  readonly processorNs: number;
  readonly elapsedMs: number;
}

/** With the clients' ports these make more flows than the kernel's table has entries. */
const ports = Array.from({ length: 32 }, (_, index) => 6_000 + index);
const buffer = new Uint8Array(64);
const pause = new Int32Array(new SharedArrayBuffer(4));
const sender = new Uint8Array(32);
const servers = new Map<string, readonly { readonly at: Uint8Array; readonly fd: number }[]>();

function serve(protocol: Burst["protocol"], { server, address }: Path) {
  call.enter(server);
  return ports.map((port) => {
    const at = endpoint(address, port);
    const any = endpoint(address.includes(":") ? "::" : "0.0.0.0", port);
    const fd = call.openLasting(protocol, any);
    call.bind(fd, any, any.length);
    if (protocol === "tcp") call.listen(fd, 16);
    return { at, fd };
  });
}

/** Throws if a packet is lost for five seconds. */
function exchange(protocol: Burst["protocol"], at: Uint8Array, fd: number): void {
  const client = call.openLasting(protocol, at);
  call.connect(client, at, at.length);
  call.send(client, buffer, buffer.length, 0);
  const server = protocol === "tcp" ? call.accept(fd, null, null) : fd;
  call.receiveFrom(server, buffer, buffer.length, 0, sender, Uint32Array.of(sender.length));
  call.sendTo(server, buffer, buffer.length, 0, sender, at.length);
  call.receive(client, buffer, buffer.length, 0);
  if (protocol === "tcp") call.close(server);
  call.close(client);
}

const calls = {
  pin: call.pin,

  burst(path: Path, { protocol, count, perSecond }: Burst): BurstResult {
    const key = `${protocol} ${path.server}`;
    const listening = servers.get(key) ?? serve(protocol, path);
    servers.set(key, listening);
    call.enter(path.client);
    const [startNs, startMs] = [call.threadTimeNs(), performance.now()];
    for (let done = 0; done < count; done++) {
      const earlyMs = startMs + (done * 1_000) / perSecond - performance.now();
      if (earlyMs > 0.5) Atomics.wait(pause, 0, 0, earlyMs);
      const server = listening[done % listening.length];
      if (server !== undefined) exchange(protocol, server.at, server.fd);
    }
    return { processorNs: call.threadTimeNs() - startNs, elapsedMs: performance.now() - startMs };
  },
};

export type ShortFlowCalls = typeof calls;

serveCalls(calls);
