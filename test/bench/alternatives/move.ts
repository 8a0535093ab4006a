/** What the clients of a set-up notice of one move. */
import { askEveryMs, type Client, clientKinds } from "../../comparison/clients.ts";
import { ports } from "../../comparison/layout.ts";
import type { Pair } from "../../comparison/pair.ts";
import { askOnce, type Target } from "../../comparison/sockets.ts";
import type { SetUp } from "./set-ups.ts";

export const clientCounts = { tcp: 100, udp: 12 } as const;

export interface Move {
  /** Connections that ended or hang. */
  readonly brokenTcp: number;
  /** Flows that changed their server or hang. */
  readonly brokenUdp: number | undefined;
  /** The longest wait of a TCP client for an answer, with its reconnection. Undefined if a client hangs. */
  readonly pauseMs: number | undefined;
}

/** Every client must get an answer later than this after the move. */
const watchMs = 2_000;
/** A client hangs if that answer takes longer than this. */
const hangMs = 3_000;

export function targetOf(setUp: SetUp, pair: Pair): Target {
  const place = pair.place("a");
  return { namespace: place.namespace("far"), address: place.address, port: ports.server, ...setUp.target?.(place) };
}

/** The clients ask one after the other, so that a gap of a few milliseconds hits one. TCP clients reconnect at once. */
function keepAsking(tcp: readonly Client[], udp: readonly Client[]): Disposable {
  const resources = new DisposableStack();
  const all = [...tcp, ...udp].map((client) => resources.use(client));
  let turn = 0;
  const tick = (): void => {
    for (const client of tcp) if (client.isWaiting) client.tick();
    all[turn++ % all.length]?.tick();
  };
  resources.use(setInterval(tick, askEveryMs / clientCounts.tcp));
  return resources;
}

export async function measureMove(setUp: SetUp, pair: Pair): Promise<Move> {
  const { machines } = pair;
  const target = targetOf(setUp, pair);
  const server = (): string => setUp.server ?? pair.holder;
  const clientsOf = (kind: keyof typeof clientCounts): Client[] =>
    Array.from({ length: clientCounts[kind] }, () => clientKinds[kind](target, server));
  const [tcp, udp] = [clientsOf("tcp"), setUp.lacksUdp ? [] : clientsOf("udp")];
  const all = [...tcp, ...udp];
  using asking = keepAsking(tcp, udp);
  await machines.until(`answers with ${setUp.name}`, () => all.every((client) => client.server === server()), 20_000);
  for (const client of all) client.begin({ isKept: false, isAtStandby: false });

  const { promise, resolve } = Promise.withResolvers<Move>();
  await setUp.move(pair, async () => {
    const watchedMs = performance.now() + watchMs;
    const hangs = ({ answeredAtMs }: Client): boolean => answeredAtMs < watchedMs;
    await machines.until("the clients", () => !all.some(hangs) || performance.now() > watchedMs + hangMs);
    const isBroken = (client: Client): boolean => hangs(client) || client.figures().breaks > 0;
    resolve({
      brokenTcp: tcp.filter(isBroken).length,
      brokenUdp: setUp.lacksUdp ? undefined : udp.filter(isBroken).length,
      pauseMs: tcp.some(hangs) ? undefined : Math.max(...tcp.map((client) => client.figures().waitMs)),
    });
    const reached = await askOnce(target);
    asking[Symbol.dispose]();
    if (reached !== server())
      throw new Error(`with ${setUp.name}, a new connection reached ${reached ?? "no server"} instead of ${server()}`);
  });
  return await promise;
}
