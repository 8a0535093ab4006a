/** Five remaps in a chain under many connections, so that the last holder follows five owners. */
import { expect, test } from "vitest";
import { LabFixture, publicAddress as to, until } from "../../../system/lab-fixture.ts";

const connections = 10_000;
const datagramFlows = 2_000;
/** Opened at each later holder, so that each stays an owner. */
const laterFlows = 50;
const intervalMs = 5_000;
/** Flows are opened in groups, so that they don't all send at the same moment. */
const groupSize = 100;
const targets = ["vm-b", "vm-c", "vm-d", "vm-e", "vm-f"];

test("10,000 TCP connections and 2,000 UDP flows stay with their servers through five remaps", {
  timeout: 600_000,
}, async () => {
  await using fixture = await LabFixture.start("chain", { instances: targets.length + 1 });
  const client = fixture.client();
  const opened = new Map<string, { tcp: number; udp: number }>();
  const open = async (group: string, tcp: number, udp: number) => {
    await client.datagrams({ group, to, count: udp, intervalMs, apartMs: 1 });
    for (let left = tcp; left > 0; left -= groupSize)
      await client.open({ group, kind: "echo", to, count: Math.min(left, groupSize), intervalMs });
    await until(
      `answers of ${group}`,
      60_000,
      async () => (await client.collect(group, { end: false })).servers[group] === udp,
    );
    opened.set(group, { tcp, udp });
  };

  await open("vm-a", connections, datagramFlows);
  await client.mark();
  const switchesMs: number[] = [];
  for (const target of targets) {
    switchesMs.push((await fixture.remap(target, "draining")).switchMs ?? Number.POSITIVE_INFINITY);
    await open(target, laterFlows, laterFlows);
  }

  const messages = async () => (await client.report()).kinds.find(({ group }) => group === "vm-a")?.messages ?? 0;
  const atLastSwitch = await messages();
  const sentAtLastSwitch = new Map<string, number>();
  for (const group of opened.keys()) sentAtLastSwitch.set(group, (await client.collect(group, { end: false })).sent);
  await until(
    "two more messages of each connection",
    60_000,
    async () => (await messages()) > atLastSwitch + 2 * connections,
  );
  const { kinds } = await client.report();
  const silenceMs = Math.max(...kinds.map(({ longestSilenceMs }) => longestSilenceMs));
  console.log(`switches: ${switchesMs.map(Math.round).join(", ")} ms; longest silence: ${Math.round(silenceMs)} ms`);
  for (const [group, { tcp, udp }] of opened) {
    expect(kinds.find((kind) => kind.group === group)).toMatchObject({
      states: { open: tcp },
      servers: { [group]: tcp },
    });
    const { sent, ...datagrams } = await client.collect(group, { end: true });
    expect(sent, `datagrams of ${group}`).toBeGreaterThanOrEqual((sentAtLastSwitch.get(group) ?? 0) + udp);
    expect(datagrams).toMatchObject({ foreign: 0, lostAtMs: [], servers: { [group]: udp } });
  }
});
