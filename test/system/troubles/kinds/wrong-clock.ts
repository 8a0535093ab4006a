/** The clock of a host steps by five years, and is corrected. All certificates seem invalid there meanwhile. */
import { expect } from "vitest";
import { address, patiently } from "../site.ts";
import type { Row, Trouble } from "../trouble.ts";

const errorDays = 1_826;

function wrongClock(sign: 1 | -1): Pick<Trouble, "begin" | "cause" | "end"> {
  const seconds = sign * errorDays * 86_400;
  return {
    begin: async ({ site, host }) => site.machine(host).clock.step(seconds),
    cause: ({ host }) => new RegExp(`The clock of ${host} is ${errorDays}d ${sign > 0 ? "ahead of" : "behind"}`),
    end: async ({ site, host }) => site.machine(host).clock.step(-seconds),
  };
}

export const clockAhead: Trouble = {
  ...wrongClock(1),
  name: "clock ahead",
  roleInCi: "control host",
  // The control host gives itself certificates that are also valid by the wrong clock. An agent would then accept them.
  roles: ["holder", "standby", "control host"],
  async meanwhile({ site, role, host }) {
    if (role === "control host") return;
    // An agent that starts with this clock refuses every coordinator.
    await site.cluster.restart(host, "agent");
    expect((await site.status(host)).findings.map(({ id }) => id)).toContain("no-answer");
    const { stdout } = await site.cluster.run(host, ["doctor", "--json"]);
    expect(JSON.parse(stdout)).toContainEqual(expect.objectContaining({ name: "clock", state: "failed" }));
  },
};

export const clockBehind: Trouble = {
  ...wrongClock(-1),
  name: "clock behind",
  async meanwhile(row) {
    if (row.role === "control host") return;
    const { client } = row.site.cluster;
    const before = new Set(await listedFlows(row));
    await client.open({ group: "listed", kind: "echo", to: address, count: 20 });
    const added = async (): Promise<number> => (await listedFlows(row)).filter((flow) => !before.has(flow)).length;
    await expect.poll(added, patiently).toBeGreaterThanOrEqual(20);
    await client.reset("listed");
    await client.forget("listed");
  },
};

async function listedFlows({ site, observer }: Row): Promise<readonly string[]> {
  return (await site.cluster.eventually<object[]>(observer, ["flows", address])).map((flow) => JSON.stringify(flow));
}
