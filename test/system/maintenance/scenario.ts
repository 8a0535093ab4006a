/** An operator reboots each of two hosts with `baton drain` and `baton resume`. Only the clients' logs judge the result. */
import { expect, vi } from "vitest";
import { runCommand } from "../../../services/lab/command.ts";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { none } from "../../support/none.ts";
import { type Host, type Kind, patiently, Site } from "./site.ts";

export async function rebootEachHost(kind: Kind): Promise<void> {
  await using site = await Site.create(kind);
  await using stack = new AsyncDisposableStack();
  const { lab, addresses } = site;
  const visitors = addresses.map(() => stack.use(new Client(lab.inside("client1"))));
  for (const [index, visitor] of visitors.entries()) await visitor.visit(addresses[index] ?? "", 100);
  const newClientsReach = (host: Host) =>
    vi.waitFor(async () => {
      for (const visitor of visitors) expect((await visitor.report()).visits.at(-1)?.server, lab.logEnds()).toBe(host);
    }, patiently);
  const connectTo = async (host: Host) => {
    await newClientsReach(host);
    for (const to of addresses) await lab.client.open({ group: host, kind: "echo", to, count: 5, intervalMs: 200 });
  };
  const typed = async (host: Host, line: string, code: number) => {
    const result = await site.baton(host, line);
    const output = `${result.stdout}${result.stderr}`;
    expect(result.code, `baton ${line} on ${host}\n${output}\n${lab.logEnds()}`).toBe(code);
    return output;
  };

  await connectTo("vm-a");
  await expectPlan(site);
  await site.stopServer("vm-b");
  expect(await typed("vm-a", "drain", 3)).toMatch(/listen.* at tcp\/\d+/);
  expect(await site.held("vm-a")).toEqual(addresses);
  expect(await typed("vm-a", "resume", 0)).toMatch(/is not drained\.\n$/);
  await site.startServer("vm-b");

  for (const [host, other] of [
    ["vm-a", "vm-b"],
    ["vm-b", "vm-a"],
  ] as const) {
    if (host === "vm-b")
      expect(await typed(host, "drain --deadline 5s", 1)).toMatch(/[1-9]\d* connections.*stays drained/s);
    let hasEnded = false;
    const draining = typed(host, "drain", 0).finally(() => {
      hasEnded = true;
    });
    await Promise.race([draining, connectTo(other)]);
    await lab.expectAlive(host, host);
    expect(hasEnded).toBe(false);
    for (const { failures } of await lab.client.close(host)) expect(failures).toEqual(none);
    await lab.client.forget(host);
    const output = await draining;
    expect(output).toContain("You can switch it off now.");
    expect(output.includes("the only control host")).toBe(host === "vm-a" && kind !== "pair");

    await site.stopServer(host);
    await site.reboot(host, async () => {
      // The leader has not noticed the power cut yet, and the host's last report may still list its server.
      if (host === "vm-b" && kind !== "pair")
        expect(await typed("vm-a", "resume vm-b --deadline 1s", 3)).toMatch(/vm-b (does not answer|is not connected)/);
    });
    // The exit code differs while the coordinator starts.
    await vi.waitFor(
      async () => expect(await typed(host, "resume --deadline 1s", 3)).toMatch(/listen.* at tcp/),
      patiently,
    );
    expect(await site.held(host)).toEqual([]);
    await Promise.all([typed(host, "resume", 0), site.startServer(host)]);
    await newClientsReach("vm-a");
    await lab.expectAlive(other, other);
  }
  for (const visitor of visitors) expect((await visitor.rest()).filter(({ failure }) => failure)).toEqual([]);
}

/** The operator has logged in through one of the open connections. */
async function expectPlan({ lab, addresses: [address] }: Site): Promise<void> {
  const [program, ...prefix] = lab.inside("client1");
  const sockets = await runCommand(program, [
    ...prefix,
    "ss",
    "-Htn",
    "state",
    "established",
    "dst",
    `${address}:7000`,
  ]);
  const { records } = await lab.client.report({ records: true });
  const own = [...sockets.matchAll(/([\d.]+):(\d+) /g)].find((end) =>
    records.some(({ localPort }) => `${localPort}` === end[2]),
  );
  const env = { SSH_CONNECTION: `${own?.[1]} ${own?.[2]} ${address} 7000` };
  const { code, stdout, stderr } = await lab.run("vm-a", ["drain", "vm-a", "--dry-run", "--json"], { env });
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining("your own SSH session") });
  for (const line of stdout.trim().split("\n")) expect(JSON.parse(line)).toMatchObject({ dryRun: true });
}
