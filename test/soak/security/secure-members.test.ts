/** The members of a secure lab over time: hosted trackers, renewal, a new gossip key, and revocation. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { Identity, writeSecretFile } from "../../../src/cluster/authority/identity.ts";
import { repositoryRoot } from "../../check/files.ts";
import { testIdentity } from "../../support/identities.ts";
import { none } from "../../support/none.ts";
import { LabFixture, publicAddress } from "../../system/lab-fixture.ts";

const minute = { timeout: 60_000, interval: 1_000 };
const dayMs = 86_400_000;
const count = 5;
const gossiping = ["coordinator1", "tracker1", "agent-vm-a"];

describe("a secure cluster with a hosted tracker", { timeout: 300_000 }, () => {
  const { signal } = new AbortController();
  let fixture: LabFixture;
  let client: Client;

  beforeAll(async () => {
    process.env["BATON_SHARDS"] = "1";
    fixture = await LabFixture.start("members", { secure: true, hosting: 1 });
    client = fixture.client();
  }, 120_000);

  afterAll(async () => {
    delete process.env["BATON_SHARDS"];
    await fixture?.[Symbol.asyncDispose]();
  });

  const listed = async (...args: string[]) => (await fixture.baton(...args)).json.flat();
  const flows = () => listed("flows", publicAddress);
  const logOf = (service: string) => readFileSync(fixture.lab.directory.log(service), "utf8");
  const identityOf = (service: string) => Identity.read(fixture.lab.directory.identity(service));
  const states = async () => {
    const members = (await listed("cluster", "members")) as { name: string; state: string }[];
    return Object.fromEntries(members.map(({ name, state }) => [name, state]));
  };

  it("applies no event that is replayed or names another instance, at either kind of tracker (A8, E1)", async () => {
    await expect
      .poll(async () => (await fixture.baton("cluster", "move", "0", "--to", "vm-a", "--wait")).code, minute)
      .toBe(0);
    await expect
      .poll(async () => JSON.stringify(await listed("cluster", "shards")), minute)
      .toContain('"standby":"tracker1"');
    for (const group of ["old", "ended"]) await client.open({ group, kind: "echo", to: publicAddress, count });
    await expect.poll(flows, minute).toHaveLength(2 * count);
    await client.close("ended");
    await expect.poll(flows, minute).toHaveLength(count);
    const script = join(repositoryRoot, "test/system/secure/member.script.ts");
    await fixture.exec(
      "vm-b",
      process.execPath,
      script,
      "10.77.0.21:4222",
      fixture.lab.directory.identity("agent-vm-b"),
    );
    for (const service of ["tracker1", "agent-vm-a"])
      await expect.poll(() => logOf(service), minute).toContain("the agent vm-b has posed as vm-a");
    expect(await flows()).toHaveLength(count);
  });

  it("renews the certificate of a running agent, which its tracker uses too", async () => {
    const service = serviceOf(fixture.lab, "agent-vm-a");
    await stopService(fixture.lab, service, signal);
    const authority = JSON.parse(readFileSync(fixture.lab.directory.authority("coordinator1"), "utf8"));
    // It expires during the next test.
    const { certificate, key } = (await testIdentity(authority, { role: "agent", name: "vm-a", lifetimeMs: 90_000 }))
      .content;
    const content = { ...identityOf(service.name).content, certificate, key };
    writeSecretFile(fixture.lab.directory.identity(service.name), JSON.stringify(content));
    startService(fixture.lab, service);
    await untilReady(fixture.lab, [service], signal);
    await expect.poll(() => identityOf(service.name).expiresAtMs, minute).toBeGreaterThan(Date.now() + 29 * dayMs);
    await expect.poll(states, minute).toMatchObject({ "vm-a": "alive" });
  });

  it("replaces the gossip key, and no member refuses a packet meanwhile", async () => {
    const keys = () => new Set(gossiping.flatMap((service) => identityOf(service).trust.gossip?.keys ?? []));
    const [old] = keys();
    expect(await fixture.baton("gossip", "rotate-key")).toMatchObject({ code: 0 });
    await expect.poll(() => [...keys()].map((key) => key === old), { ...minute, timeout: 220_000 }).toEqual([false]);
    const members = ["coordinator1", "tracker1", "vm-a", "vm-b", "gw1"];
    expect(await states()).toEqual(Object.fromEntries(members.map((name) => [name, "alive"])));
    for (const host of ["coordinator1", "tracker1", "vm-a"])
      expect(await fixture.exec(host, "curl", "-s", "--noproxy", "*", "127.0.0.1:9464/metrics")).toContain(
        'baton_gossip_refused_total{fault="sealed"} 0',
      );
  });

  it("goes on without a revoked tracker within a minute (A4)", async () => {
    expect(await fixture.baton("nodes", "revoke", "tracker1")).toMatchObject({ code: 0 });
    await expect.poll(states, minute).toMatchObject({ tracker1: "left" });
    expect(logOf("tracker1")).toContain("no connection to NATS");
    await client.open({ group: "old", kind: "echo", to: publicAddress, count });
    await expect
      .poll(flows, minute)
      .toHaveLength(2 * count)
      .catch(async (cause: unknown) => {
        throw new Error(await fixture.explain(await fixture.baton("flows", publicAddress)), { cause });
      });
    await fixture.remap("vm-b", "draining");
    expect(await client.ping("old")).toMatchObject([{ states: { open: 2 * count }, failures: none }]);
  });
});
