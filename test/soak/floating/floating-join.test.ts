/** keepalived's master joins a cluster before baton knows its floating address. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { parse } from "yaml";
import { LanCluster } from "../../system/floating/cluster.ts";
import { Lan } from "../../system/floating/lan.ts";
import { withinMs } from "../../system/floating/site.ts";

it("a holder joins without its floating address, and names its own connections from that address", async () => {
  await using lan = new Lan(6);
  lan.startKeepalived("lb1", 150);
  const [cluster] = await Promise.all([LanCluster.init(lan), lan.untilHeldBy("lb1")]);
  await cluster.join("lb1");
  const config = parse(readFileSync(join(lan.directory("lb1"), "agent.yaml"), "utf8"));
  expect(config.privateAddresses).toEqual([lan.own("lb1")]);
  await lan.install();

  const warning = `to baton's cluster from ${lan.address}`;
  const doctor = async () => (await lan.baton("lb1", "doctor", "--json", "--config", lan.directory("lb1"))).stdout;
  await expect.poll(doctor, { timeout: withinMs }).toContain(warning);
  lan.startKeepalived("lb2", 200);
  await lan.untilHeldBy("lb2");
  const waited = await lan.floating("lb1", "wait", "--deadline", "1s");
  expect(waited.stderr).toContain(warning);
  expect(waited.code).not.toBe(0);

  await lan.kill("agent-lb1", "SIGTERM");
  lan.startAgent("lb1");
  await lan.untilHealthy("lb1");
  expect(await lan.floating("lb1", "wait")).toMatchObject({ code: 0, stderr: expect.not.stringContaining(warning) });
});
