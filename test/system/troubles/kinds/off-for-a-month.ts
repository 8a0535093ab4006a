/** A host is off while all clocks advance by 31 days. The other hosts renew their certificates, if a coordinator runs. */
import { globSync } from "node:fs";
import { expect } from "vitest";
import { Identity } from "../../../../src/cluster/authority/identity.ts";
import { instances, patiently, type Site } from "../site.ts";
import type { Row, Trouble } from "../trouble.ts";

const dayMs = 86_400_000;

export const offForAMonth: Trouble = {
  name: "off for a month",
  roleInCi: "standby",
  silencesHost: true,
  failsOver: ({ role }) => role === "holder",
  async begin(row) {
    const { site, host } = row;
    await site.cluster.powerOff(host);
    const renewing = isOnlyControlHost(row) ? [] : site.hosts.filter((other) => other !== host);
    for (const days of [16, 15]) {
      for (const other of renewing) await expect.poll(() => daysLeft(site, other), patiently).toBeGreaterThan(days);
      for (const other of site.hosts) site.machine(other).clock.step((days * dayMs) / 1_000);
    }
    expect(daysLeft(site, host)).toBeLessThan(0);
  },
  cause: (row) => new RegExp(`The certificate of .*${isOnlyControlHost(row) ? row.observer : row.host}.* has expired`),
  end: ({ site, host }) => site.boot(host),
  /** A control host needs no command. Each instance whose certificate has expired joins again. */
  async remedy({ site, observer }, { findings }) {
    const advice = findings.find(({ id }) => id === "certificates-invalid")?.next ?? "";
    const expired = instances.filter((host) => daysLeft(site, host) < 0);
    if (!expired.some((host) => advice.includes(`baton nodes add ${host} --role agent`))) return false;
    const control = site.controlHosts.includes(observer) ? observer : "c1";
    for (const host of expired) {
      const nodes = await site.cluster.eventually<object[]>(control, ["nodes"]);
      expect(nodes).toContainEqual(expect.objectContaining({ name: host, fault: "expired" }));
      const { command } = await site.cluster.eventually<{ command: string }>(control, [
        "nodes",
        "add",
        host,
        "--role",
        "agent",
      ]);
      // With systemd, `baton join` restarts the agent.
      await site.cluster.stop(host, "agent");
      await site.cluster.join(host, command);
    }
    return true;
  },
};

function isOnlyControlHost({ site, role }: Row): boolean {
  return role === "control host" && site.controlHosts.length === 1;
}

/** Of the host's certificate that expires first. */
function daysLeft(site: Site, host: string): number {
  const files = globSync(`${site.cluster.at(host)}/**/identity/{agent,tracker,coordinator}.json`);
  expect(files).not.toEqual([]);
  const expiresAtMs = Math.min(...files.map((file) => Identity.read(file).expiresAtMs));
  return (expiresAtMs - site.machine(host).clock.nowMs) / dayMs;
}
