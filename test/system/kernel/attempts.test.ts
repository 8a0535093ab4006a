/** What the rules for attempts note of real packets. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";
import { clients, expectedReading, reader, readingsIn, rulesFor, servers } from "./attempt-traffic.ts";

const withinMs = 60_000;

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
    server.exec("nft", rulesFor(address));
    server.start("server", [process.execPath, "-e", servers(family)]);
    const source = reader(family, address, (path) => join(repositoryRoot, `${path}.ts`));
    server.start("reader", [process.execPath, "--input-type=module", "-e", source]);
    const readings = (): unknown[] => readingsIn(server.log("reader"));
    await until("the servers", withinMs, () => server.exec("ss", "-Hltn", "sport = 7") !== "" && readings().length > 0);
    sender.start("client", [process.execPath, "-e", clients(family, address)]);
    await expect.poll(readings, { timeout: withinMs }).toContainEqual(expectedReading(client));
    // A firewall that is saved during a drain must load again.
    server.sh("(echo flush ruleset; nft list ruleset) | nft -f -");
  },
);
