/** What the rules for attempts note of real packets. `npm run test:debian` runs it on Debian's kernel too. */
import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import {
  type AttemptScope,
  attemptChains,
  attemptSetDefinitions,
} from "../../../src/host/dataplane/nft/attempt-rules.ts";
import { familyWords } from "../../../src/host/dataplane/nft/rule-family.ts";
import { noObjects, renderUpdate } from "../../../src/host/dataplane/nft/table-update.ts";
import { Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";

const withinMs = 60_000;

/**
 * | port | TCP | UDP |
 * | 1 | answers, and closes | answers |
 * | 2 | the firewall drops | the firewall drops |
 * | 3 | no server | no server |
 * | 4 | a peer brings it | reads, and never answers |
 * | 5 | stays silent |
 * | 6 | closes without data |
 * | 7 | answers after the client's FIN |
 * | 8 | the client resets after its handshake |
 * | 9 | not watched, and no server |
 */
const servers = (family: number): string => `
  const udp = dgram.createSocket("udp${family}");
  udp.on("message", (text, from) => [1, 2].map(() => udp.send(text, from.port, from.address))).bind(1);
  dgram.createSocket("udp${family}").bind(4);
  const serve = (port, handle) =>
    net.createServer({ allowHalfOpen: true }, (socket) => handle(socket.on("error", () => {}).resume())).listen(port);
  for (const port of [1, 4]) serve(port, (socket) => socket.write("a", () => socket.end("b")));
  for (const port of [5, 8]) serve(port, () => {});
  serve(6, (socket) => socket.end());
  serve(7, (socket) => socket.on("end", () => socket.end("a")));`;

/** The failures expire after a few seconds, so those clients come again and again. */
const clients = (family: number, address: string): string => `
  const udp = dgram.createSocket("udp${family}");
  const open = (port) => net.connect(port, "${address}").on("error", () => {}).resume();
  for (const port of [1, 1, 1, 4, 9]) open(port);
  open(7).end("x");
  const abandoned = open(8).on("connect", () => abandoned.resetAndDestroy());
  setInterval(() => {
    for (const port of [2, 3, 5, 6]) open(port);
    for (const port of [1, 2, 3, 4]) udp.send("x", port, "${address}");
  }, 500);`;

it.each([
  [4, "10.0.0.1", "10.0.0.2"],
  [6, "fd00::1", "fd00::2"],
] as const)(
  "the kernel counts answered attempts once, and tells dropped, rejected and abandoned ones apart in IPv%i (V30)",
  { timeout: 3 * withinMs },
  async (family, address, client) => {
    await using topology = new Topology(`attempts${family}`);
    const [server, sender] = [topology.host("s"), topology.host("c")];
    server.connect("eth0", `${address}/24`, sender, "eth0", `${client}/24`);
    const scope: AttemptScope = {
      words: familyWords[family],
      addresses: [address as IpAddress],
      ports: [1, 2, 3, 4, 5, 6, 7, 8].flatMap((port) => [`tcp/${port}`, `udp/${port}`] as const),
      indirect: ["tcp dport 4"],
      relayed: [],
    };
    const content = { chains: attemptChains(scope), sets: new Map(attemptSetDefinitions(scope)), counters: [] };
    server.exec("nft", renderUpdate("inet attempts", content, noObjects));
    server.exec(
      "nft",
      "table inet f { chain c { type filter hook input priority 0; meta l4proto { tcp, udp } th dport 2 drop; }; }",
    );
    server.start("server", [process.execPath, "-e", servers(family)]);
    await until("the servers", withinMs, () => server.exec("ss", "-Hltn", "sport = 7") !== "");
    sender.start("client", [process.execPath, "-e", clients(family, address)]);
    const at = (...ports: string[]): string[] => ports.map((port) => `${port} ${client}`);
    await expect
      .poll(() => server.script("attempts.script.ts", address), { timeout: withinMs })
      .toEqual({
        answered: { "tcp/1": 3, "tcp/7": 1, "udp/1": 1 },
        waiting: at("tcp/2", "udp/2", "udp/3", "udp/4"),
        rejected: at("tcp/3", "tcp/6"),
        open: at("tcp/5"),
        served: at("tcp/1", "tcp/7", "udp/1"),
        reached: true,
        arrived: [["tcp/1", "tcp/5", "tcp/6", "tcp/7", "tcp/8", "udp/1", "udp/2", "udp/3", "udp/4"], []],
        ended: at("tcp/1"),
        connected: at("tcp/5"),
      });
    // A firewall that is saved during a drain must load again.
    server.sh("(echo flush ruleset; nft list ruleset) | nft -f -");
  },
);
