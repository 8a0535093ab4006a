/**
 * Sends single packets and reads their traces. One thread is client and server, so a packet has passed all hosts when the
 * receiver's system call returns.
 */
import { type Path, Sockets } from "../../bench/cost/loads.ts";
import { enter } from "../../bench/cost/system-calls.ts";
import { serveCalls } from "../kernel/actor.ts";
import { Trace, type Visit } from "./trace.ts";

const exchanges = {
  TCP: (sockets) => sockets.request("tcp"),
  UDP: (sockets) => sockets.request("udp"),
  "new TCP": (sockets) => sockets.newConnection(),
  "new UDP": (sockets) => sockets.newFlow(),
} as const satisfies Record<string, (sockets: Sockets) => void>;

export type Exchange = keyof typeof exchanges;

/** Connection tracking calls a UDP flow established after its first answer. */
const warmUps = 2;
const opened = new Map<string, Sockets>();

const calls = {
  open(path: Path): void {
    opened.set(path.name, new Sockets(path));
  },

  /** The packets that a host sees of an exchange. The first one goes to the server, and the second one is its answer. */
  trace(path: string, exchange: Exchange, namespace: string): Visit[][] {
    const sockets = opened.get(path);
    if (sockets === undefined) throw new Error(`the path ${path} is not open`);
    enter(sockets.path.client);
    for (let done = 0; done < warmUps; done++) exchanges[exchange](sockets);
    enter(namespace);
    using trace = new Trace();
    enter(sockets.path.client);
    exchanges[exchange](sockets);
    return trace.take();
  },
};

export type TracerCalls = typeof calls;

serveCalls(calls);
