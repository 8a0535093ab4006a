/** Reads route events and prints them, also after the thread was blocked for long. */
import { decodeMessages } from "../../../src/host/kernel/netlink/attributes.ts";
import { EventReader } from "../../../src/host/kernel/netlink/event-reader.ts";
import { NetlinkSocket, netlinkFamily } from "../../../src/host/kernel/netlink/netlink.ts";
import { deleteRoute, replaceRoute } from "../../../src/host/kernel/routing/route.ts";
import { openRouteSocket } from "../../../src/host/kernel/routing/rtnetlink.ts";
import { waitFor } from "../../../src/runtime/retry.ts";

const ipv4RouteGroup = 7;
const manyRoutes = 20_000;
const until = (condition: () => boolean) =>
  waitFor(condition, { timeoutMs: 20_000, what: "events", signal: new AbortController().signal });

function read(events: string[], onEvents = (): void => undefined): Disposable {
  const socket = new NetlinkSocket(netlinkFamily.route, { groups: [ipv4RouteGroup] });
  socket.setReceiveBuffer(1 << 20);
  const types: string[] = [];
  const add = (datagram: Uint8Array): void => {
    for (const { type } of decodeMessages(datagram) ?? []) types.push(type === 24 ? "new" : "deleted");
  };
  const source = { socket, add, take: () => types.splice(0), [Symbol.dispose]: () => socket[Symbol.dispose]() };
  return new EventReader(source, {
    handle: (taken) => {
      events.push(...taken);
      onEvents();
    },
    overflow: () => events.push("overflow"),
    fail: (error) => events.push(`failed: ${error.message}`),
  });
}

using socket = openRouteSocket();
const route = (index: number) =>
  ({ table: 7001, destination: `10.${index >> 8}.${index & 255}.0/24`, kind: "throw" }) as const;

// More readers than libuv's pool has threads.
const few = Array.from({ length: 6 }, (): string[] => []);
const readers = few.map((events) => read(events));
replaceRoute(socket, route(1));
deleteRoute(socket, route(1));
await until(() => few.every((events) => events.length === 2));
for (const reader of readers) reader[Symbol.dispose]();

const many: string[] = [];
const reader = read(many);
for (let index = 0; index < manyRoutes; index++) replaceRoute(socket, route(index));
await until(() => many.includes("overflow"));
const seen = many.length;
deleteRoute(socket, route(0));
await until(() => many.includes("deleted"));
reader[Symbol.dispose]();

const failing: string[] = [];
using _failing = read(failing, () => {
  throw new Error("a bug");
});
deleteRoute(socket, route(1));
await until(() => failing.length === 2);

console.log(JSON.stringify({ few, seen, manyRoutes, failing }));
// The process must end although a reader waits.
read([]);
process.exit(0);
