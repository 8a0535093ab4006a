/** This version's coordinator moves an address to and from a real agent of version 0.5.0. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { tryCommand } from "../../../services/lab/command.ts";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { type Checkout, releases, unpackCheckout } from "../../support/checkout.ts";
import { LiveTraffic } from "../../system/edges/live-suite.ts";
import { OperatedLab } from "../../system/operated-lab.ts";

let released: Checkout;

beforeAll(async () => {
  released = await unpackCheckout(releases["0.5.0"]);
});
afterAll(() => released?.[Symbol.dispose]());

it.each(["lan", "cloud"] as const)(
  "an agent of 0.5.0 is source and target, with the edge %s",
  { timeout: 600_000 },
  async (edge) => {
    await using lab = await OperatedLab.start(`released-${edge}`, { edge, instances: 2 });
    const program = join(released.root, "services/lab/main.ts");
    for (const verb of ["stop", "start"]) {
      const args = [program, verb, "agent-vm-b", "--name", `baton-t-released-${edge}`];
      const { code, stderr } = await tryCommand(process.execPath, args, { timeoutMs: 120_000 });
      expect(code, stderr).toBe(0);
    }
    await lab.connected("vm-b");
    const traffic = new LiveTraffic(lab.fixture, { options: ["--check", `tcp:${ports.http}`] });
    await traffic.open("vm-a");
    const there = await traffic.move("vm-b");
    await traffic.open("vm-b");
    const back = await traffic.move("vm-a");
    await traffic.end();
    const reports = await Promise.all([there, back].map(({ id }) => lab.calls.getRemap(id)));
    // Only an agent of this version watches its clients.
    expect(reports.map(({ outcome, clients, warnings }) => [outcome, clients?.reached, warnings])).toEqual([
      ["completed", undefined, undefined],
      ["completed", true, undefined],
    ]);
  },
);
