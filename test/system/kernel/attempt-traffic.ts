/** One attempt of each kind, and what the rules for attempts must note of them. Tests run it on this kernel, and on Debian's. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import {
  type AttemptScope,
  attemptChains,
  attemptSetDefinitions,
} from "../../../src/host/dataplane/nft/attempt-rules.ts";
import { wordsOf } from "../../../src/host/dataplane/nft/rule-family.ts";
import { noObjects, renderUpdate } from "../../../src/host/dataplane/nft/table-update.ts";

/**
 * What clients meet at each port:
 * 1. The server answers.
 * 2. The firewall drops them.
 * 3. No server listens.
 * 4. A peer brings the TCP connections. The UDP server never answers.
 * 5. The server stays silent.
 * 6. The server closes without data.
 * 7. The server answers after the client's FIN.
 * 8. The client resets after its handshake.
 * 9. No server listens, and baton does not watch the port.
 * 10. The host's answers get lost, so the client repeats its SYN.
 */
export const servers = (family: number): string => `
  const udp = dgram.createSocket("udp${family}");
  udp.on("message", (text, from) => [1, 2].map(() => udp.send(text, from.port, from.address))).bind(1);
  dgram.createSocket("udp${family}").bind(4);
  const serve = (port, handle) =>
    net.createServer({ allowHalfOpen: true }, (socket) => handle(socket.on("error", () => {}).resume())).listen(port);
  for (const port of [1, 4]) serve(port, (socket) => socket.write("a", () => socket.end("b")));
  for (const port of [5, 8, 10]) serve(port, () => {});
  serve(6, (socket) => socket.end());
  serve(7, (socket) => socket.on("end", () => socket.end("a")));`;

/** The failures expire after a few seconds, so those clients come again and again. */
export const clients = (family: number, address: string): string => `
  const udp = dgram.createSocket("udp${family}");
  const open = (port) => net.connect(port, "${address}").on("error", () => {}).resume();
  for (const port of [1, 1, 1, 4, 9, 10]) open(port);
  open(7).end("x");
  const abandoned = open(8).on("connect", () => abandoned.resetAndDestroy());
  setInterval(() => {
    for (const port of [2, 3, 5, 6]) open(port);
    for (const port of [1, 2, 3, 4]) udp.send("x", port, "${address}");
  }, 500);`;

/** baton's rules, and the firewall. */
export function rulesFor(address: string): string {
  const scope: AttemptScope = {
    words: wordsOf(address as IpAddress),
    addresses: [address as IpAddress],
    ports: [1, 2, 3, 4, 5, 6, 7, 8].flatMap((port) => [`tcp/${port}`, `udp/${port}`] as const),
    indirect: ["tcp dport 4"],
    relayed: [],
  };
  const content = { chains: attemptChains(scope), sets: new Map(attemptSetDefinitions(scope)), counters: [] };
  return `${renderUpdate("inet attempts", content, noObjects)}
table inet f { chain c { type filter hook input priority 0; meta l4proto { tcp, udp } th dport 2 drop; }; }
table inet f { chain d { type filter hook postrouting priority 500; tcp sport 10 drop; }; }`;
}

/** A module that prints a line of JSON twice a second: what baton reads from the kernel. `fileOf`: where baton's code is. */
export const reader = (family: number, address: string, fileOf: (path: string) => string): string => `
  import { AttemptReading } from "${fileOf("src/host/connections/attempt-reading")}";
  import { listPastConnections } from "${fileOf("src/host/connections/past-connections")}";
  import { openConntrack } from "${fileOf("src/host/kernel/conntrack/conntrack")}";
  const netfilter = openConntrack();
  const named = (items) => [...new Set(items.map(({ port, sender }) => port + " " + sender))].sort();
  setInterval(() => {
    const reading = new AttemptReading(netfilter, "inet attempts", ${family});
    const { answered, waiting, rejected, open, reachedAgoMs } = reading.notesOf("${address}");
    const past = listPastConnections(["tcp/1", "tcp/5"]).get("${address}") ?? [];
    const arrivedAt = (wanted) => [...reading.arrivalsAt("${address}", (device) => device === wanted).keys()].sort();
    console.log(JSON.stringify({
      answered: Object.fromEntries(answered), waiting: named(waiting), rejected: named(rejected), open: named(open),
      served: named(reading.servedAt("${address}")), reached: reachedAgoMs !== undefined, arrived: ["eth0", "docker0"].map(arrivedAt),
      ended: named(past.filter(({ ended }) => ended?.agoMs >= 0 && ended.agoMs < 59000)), connected: named(past.filter(({ ended }) => !ended)),
    }));
  }, 500);`;

export const readingsIn = (log: string): unknown[] => (log.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line));

export function expectedReading(client: string): unknown {
  const at = (...ports: string[]): string[] => ports.map((port) => `${port} ${client}`);
  return {
    answered: { "tcp/1": 3, "tcp/7": 1, "udp/1": 1 },
    waiting: at("tcp/2", "udp/2", "udp/3", "udp/4"),
    rejected: at("tcp/3", "tcp/6"),
    open: at("tcp/5"),
    served: at("tcp/1", "tcp/7", "udp/1"),
    reached: true,
    arrived: [["tcp/1", "tcp/10", "tcp/5", "tcp/6", "tcp/7", "tcp/8", "udp/1", "udp/2", "udp/3", "udp/4"], []],
    ended: at("tcp/1"),
    connected: at("tcp/5"),
  };
}
