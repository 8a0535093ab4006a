/** Both hosts run, and the network between them drops only some packets. */
import { expect } from "vitest";
import { runCommand } from "../../../../services/lab/command.ts";
import { address } from "../site.ts";
import type { Row, Trouble } from "../trouble.ts";

const table = "bridge broken-path";

async function inSwitch({ site }: Row, ruleset: string): Promise<void> {
  await runCommand("ip", ["netns", "exec", site.cluster.lab.plan.fabricNamespace, "nft", ruleset]);
}

function dropping(matchOf: (row: Row) => string): Pick<Trouble, "begin" | "end"> {
  const chain = `add table ${table}; add chain ${table} drops { type filter hook forward priority 0; }`;
  return {
    begin: (row) => inSwitch(row, `${chain}; add rule ${table} drops ${matchOf(row)} drop`),
    end: (row) => inSwitch(row, `delete table ${table}`),
  };
}

export const closedPort: Trouble = {
  name: "closed tracker port",
  roles: ["standby"],
  roleInCi: "standby",
  ...dropping(({ site, host }) => `ip saddr ${site.cluster.address(host)} tcp dport 7410`),
  cause: ({ host }) =>
    new RegExp(`${host} can't reach the tracker on c\\d \\(.*, TCP port 7410\\): attempts to connect`),
  async meanwhile({ site: { cluster, controlHosts }, host, holder }) {
    // With several trackers, the table may not have both copies of the shard yet.
    if (controlHosts.length > 1) return;
    const path = `${host} can't reach the tracker on c1`;
    const [remap, drain, doctor] = await Promise.all([
      cluster.run("c1", ["remap", address, "--to", host, "--dry-run"]),
      cluster.run("c1", ["drain", holder, "--dry-run"]),
      cluster.run(host, ["doctor"]),
    ]);
    expect(remap.stdout).toContain(path);
    expect(drain.stdout + drain.stderr).toContain(path);
    expect(doctor.stdout).toContain(path);
    expect([remap.code, drain.code === 0, doctor.code]).toEqual([0, false, 1]);
  },
};

export const largePacketsLost: Trouble = {
  name: "loss of large packets",
  roles: ["standby"],
  ...dropping(({ site, host }) => `ip daddr ${site.cluster.address(host)} meta length > 1400`),
  cause: ({ host }) => new RegExp(`${host} can't reach the tracker on c\\d .*large ones are lost`),
};

/** The services of one control host reach each other without the network. */
export const blockedUdp: Trouble = {
  name: "blocked UDP",
  roles: ["control host"],
  controlHostsMin: 3,
  ...dropping(({ site, host }) => `ip daddr ${site.cluster.address(host)} ip protocol udp`),
  cause: ({ host }) => new RegExp(`can't reach the gossip on ${host} \\(.*, UDP port \\d+\\): UDP is blocked`),
};
