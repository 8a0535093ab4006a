/**
 * Remaps through every kind of tunnel that this machine's kernel supports, on a fabric with room for their headers. Other
 * kinds are not registered.
 */

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { fabricPrefixes } from "../../../../services/lab/addresses.ts";
import { readCardWatch, startCardWatch } from "../../../../services/lab/demo/watch.ts";
import type { Client } from "../../../../services/lab/traffic/driver.ts";
import { none } from "../../../support/none.ts";
import { LabFixture, until } from "../../../system/lab-fixture.ts";

const connections = 20;
const progressMs = 30_000;
const kinds = ["vxlan", "ipip", "gre", "wireguard", "ssh"].filter(isSupported);

function isSupported(kind: string): boolean {
  if (kind === "ssh") return existsSync("/usr/sbin/sshd") && existsSync("/dev/net/tun");
  const trial = kind === "vxlan" ? "vxlan id 1 dstport 4789" : kind;
  try {
    execFileSync("unshare", ["-n", "ip", "link", "add", "trial", "type", ...trial.split(" ")], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

describe.each(["ipv4", "ipv6"] as const)("a remap over %s through a tunnel", (family) => {
  let fixture: LabFixture;
  let client: Client;
  let target = "vm-b";

  beforeAll(async () => {
    fixture = await LabFixture.start("channels", { mtu: 1600, family }, { BATON_SSH_TUNNELS: "true" });
    client = fixture.client();
    for (const fabric of fabricPrefixes) await startCardWatch(fixture.namespace("client1"), fabric);
  });

  afterAll(async () => {
    await fixture?.[Symbol.asyncDispose]();
  });

  it.each(kinds)("of kind %s keeps every connection, with full-size packets in both directions", async (kind) => {
    const source = target === "vm-b" ? "vm-a" : "vm-b";
    const open = { group: kind, to: fixture.publicAddress };
    await client.open({ ...open, kind: "push", count: connections, intervalMs: 20 });
    await client.open({ ...open, kind: "upload", count: 1, bytesPerSecond: 1_000_000 });
    await client.open({ ...open, kind: "download", count: 1, bytesPerSecond: 1_000_000 });
    const remap = await fixture.remap(target, "draining", "--channel", kind);
    expect(remap.channel).toMatchObject({ kind, provenMtu: 1500 });
    const records = async () => (await client.report({ group: kind, records: true })).records;
    const seen = await records();
    await until(`all connections to continue\n${fixture.logs()}`, progressMs, async () =>
      (await records()).every((record, index) => record.bytes > (seen[index]?.bytes ?? 0) + 100),
    );
    for (const summary of (await client.report({ group: kind })).kinds)
      expect(summary).toMatchObject({ servers: { [source]: summary.count }, failures: none });
    expect(await readCardWatch(fixture.namespace("client1"))).toMatchObject({ privateSource: 0 });
    await client.close(kind);
    await fixture.follow(remap.id, (now) => now.phase === "completed");
    target = source;
  });
});
