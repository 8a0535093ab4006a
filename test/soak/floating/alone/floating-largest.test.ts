/** The largest configuration of floating addresses. Its eight agents send 28,000 reports a second, which takes both processors. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "vitest";
import { stringify } from "yaml";
import { Lan } from "../../../system/floating/lan.ts";
import { Traffic } from "../../../system/floating/traffic.ts";

describe("floating addresses", { timeout: 600_000 }, () => {
  it("keep connections with eight hosts and 256 addresses (Z3)", async () => {
    await using lan = new Lan(
      6,
      Array.from({ length: 8 }, (_, index) => `lb${index + 1}`),
    );
    const addresses = [lan.address, ...Array.from({ length: 255 }, (_, index) => lan.at(1, 1_000 + index))];
    for (const host of lan.hosts) {
      const peers = lan.hosts.filter((other) => other !== host).map((other) => lan.own(other));
      const floating = addresses.map((address) => ({ address, peers: [...peers] }));
      mkdirSync(lan.directory(host));
      const config = { name: host, stateDirectory: lan.directory(host), floating };
      writeFileSync(join(lan.directory(host), "agent.yaml"), stringify(config));
      lan.startAgent(host);
    }
    lan.move("lb8");
    for (const host of lan.hosts) await lan.untilHealthy(host);
    for (const host of ["lb1", "lb8"]) await lan.serve(host, { bound: true });
    const traffic = new Traffic(lan);
    await traffic.open("old", "lb8");
    lan.move("lb1");
    await traffic.open("new", "lb1");
    for (const group of ["old", "new"]) await traffic.close(group);
  });
});
