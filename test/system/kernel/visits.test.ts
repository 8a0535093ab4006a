/** What the rules for visits note of real packets. */
import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { familyWords } from "../../../src/host/dataplane/nft/rule-family.ts";
import { noObjects, renderUpdate } from "../../../src/host/dataplane/nft/table-update.ts";
import { type VisitScope, visitChains, visitSets } from "../../../src/host/dataplane/nft/visit-rules.ts";
import { Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";

const withinMs = 60_000;

it.each([
  [4, "10.0.0.1", "10.0.0.2"],
  [6, "fd00::1", "fd00::2"],
] as const)(
  "the kernel tells served, dropped and refused visits apart in IPv%i (V30)",
  { timeout: 3 * withinMs },
  async (family, address, client) => {
    await using topology = new Topology(`visits${family}`);
    const [server, sender] = [topology.host("s"), topology.host("c")];
    server.connect("eth0", `${address}/24`, sender, "eth0", `${client}/24`);
    const scope: VisitScope = {
      words: familyWords[family],
      addresses: [address as IpAddress],
      ports: ["tcp/1", "tcp/2", "tcp/3", "tcp/4", "udp/1", "udp/2", "udp/3"],
      indirect: ["tcp dport 4"],
    };
    const content = { chains: visitChains(scope), sets: new Map(visitSets(scope)), counters: [] };
    server.exec("nft", renderUpdate("inet visits", content, noObjects));
    server.exec(
      "nft",
      "table inet f { chain c { type filter hook input priority 0; meta l4proto { tcp, udp } th dport 2 drop; }; }",
    );
    const udp = `const udp = dgram.createSocket("udp${family}");`;
    server.start("server", [
      process.execPath,
      "-e",
      `${udp}
    udp.on("message", (text, from) => udp.send(text, from.port, from.address)).bind(1, () => net.createServer().listen(1));`,
    ]);
    await until("the server", withinMs, () => server.exec("ss", "-Hltn") !== "");
    sender.start("client", [
      process.execPath,
      "-e",
      `${udp}
    for (const port of [5, 4, 3, 2, 1]) { net.connect(port, "${address}").on("error", () => {}); udp.send("x", port, "${address}"); }`,
    ]);
    await expect
      .poll(() => server.script("visits.script.ts", String(family)), { timeout: withinMs })
      .toEqual({
        events: {
          "tcp/1": "asked answered completed",
          "tcp/2": "asked",
          "tcp/3": "asked refused",
          "udp/1": "asked entered admitted answered",
          "udp/2": "asked entered",
          "udp/3": "asked entered admitted",
        },
        ends: [`${client} ${address}`],
        served: [{ address, client, port: "tcp/1", hasEnded: false }],
      });
    // A firewall that is saved during a drain must load again.
    server.sh("(echo flush ruleset; nft list ruleset) | nft -f -");
  },
);
