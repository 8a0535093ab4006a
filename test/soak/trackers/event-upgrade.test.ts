/** A secure cluster of version 0.4.0 gets connection events, without a restart of nats-server. */
import { appendFileSync, writeFileSync } from "node:fs";
import { expect, it } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { eventually, histories, portsFrom } from "../../system/connections/event-lab.ts";
import { beginCluster } from "../../system/secure/grown-cluster.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";

it("an upgraded cluster has events after one setting, and a power cut ends its connections as lost (T4)", async () => {
  using released = await unpackCheckout("8daa5462");
  await using cluster = await TypedCluster.create({ name: "baton-t-evup", checkout: released.root });
  await beginCluster(cluster);
  const identity = cluster.at("carol.json");
  writeFileSync(identity, JSON.stringify(await cluster.done("c1", ["users", "add", "carol", "--role", "view"])), {
    mode: 0o600,
  });
  const read = () => cluster.run("gw1", ["flows", "--since", "1h", "--json"], { env: { BATON_IDENTITY: identity } });
  const seen = async () => {
    const { stdout, stderr, code } = await read();
    const events = (stdout.match(/^\{.*\}$/gm) ?? []).map((line): ConnectionEvent => JSON.parse(line));
    return code === 0 ? Object.keys(histories(events, portsFrom(0, 65_536))) : stderr;
  };

  cluster.defaults = {};
  await cluster.restart("vm-a", "agent");
  await eventually(async () => cluster.log("vm-a", "agent")).toContain("connection events are off");
  expect(await seen()).toContain("connectionEvents");
  appendFileSync(cluster.at("c1", "coordinator.yaml"), "connectionEvents: true\n");
  await cluster.restart("c1", "coordinator");
  await eventually(seen).toEqual(["found"]);
  await cluster.expectAlive("at-a", "vm-a");

  await cluster.powerOff("vm-a");
  await cluster.powerOn("vm-a");
  await cluster.restart("vm-a", "agent");
  await eventually(seen).toEqual(["found lost"]);
});
