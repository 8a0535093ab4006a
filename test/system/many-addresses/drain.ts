/** A drain and a resume of many addresses whose connections all stay open, with the rules that packets pass meanwhile. */
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { ports } from "../../../services/lab/traffic/protocol.ts";
import { type Evacuation, movesIn } from "../../../src/core/api/evacuation.ts";
import type { PortRange } from "../../../src/core/flow/port-range.ts";
import { defaultPort } from "../../bench/cost/loads.ts";
import { until } from "../../support/until.ts";
import { Actor } from "../kernel/actor.ts";
import { type OperatedLab, withinMs } from "../operated-lab.ts";
import type { Exchange, TracerCalls } from "../rule-counts/tracer.script.ts";
import { tracerTables } from "../rule-counts/tracer-tables.ts";
import { holdConnections, startCrowdedCluster, untilServedBy } from "./crowded-cluster.ts";
import type { WildcardCalls } from "./wildcard.script.ts";

const lasting: readonly Exchange[] = ["TCP", "UDP"];
const all: readonly Exchange[] = [...lasting, "new TCP", "new UDP"];
/** The tracer's servers listen at the target only after the move. */
const ignorePorts = ["tcp", "udp"].map((protocol) => `${protocol}/${defaultPort}-${defaultPort + 1}` as PortRange);

/** Returns the number of rules for each kind of packet. */
export async function drainMany(
  edge: "lan" | "gateways",
  count: number,
  resumes: boolean,
): Promise<Record<string, number>> {
  await using cluster = await startCrowdedCluster(edge, count, { BATON_FAST_PATH: "true", BATON_TRACKING: "always" });
  const { lab, addresses } = cluster;
  const { fixture, calls } = lab;
  const client = fixture.client();
  await using tracer = await Actor.start<TracerCalls>(
    { name: fixture.namespace("client1") },
    "../rule-counts/tracer.script.ts",
  );
  for (const host of ["vm-a", "vm-b"]) await fixture.nft(host, tracerTables(["eth0"]));
  const traced = addresses.at(-1) ?? "";
  const counts: Record<string, number> = {};
  const openAt = async (server: string): Promise<void> => {
    const own = (await calls.listAddresses()).find(({ address }) => address === traced);
    const path = {
      name: server,
      client: fixture.namespace("client1"),
      server: fixture.namespace(server),
      address: traced,
    };
    await tracer.call("open", { ...path, ...(edge === "gateways" && own && { private: own.private }) });
  };
  const trace = async (title: string, host: string, server: string, exchanges: readonly Exchange[]): Promise<void> => {
    for (const exchange of exchanges) {
      const [inward = [], outward = []] = await tracer.call("trace", server, exchange, fixture.namespace(host));
      for (const [way, visits] of Object.entries({ in: inward, out: outward }))
        counts[`${title}: ${exchange} ${way}`] = visits
          .filter(({ table }) => !table.startsWith("baton_keep_alive"))
          .reduce((sum, { rules }) => sum + rules, 0);
    }
  };

  if (edge === "lan") await expectAnswersAsAsked(lab, addresses);
  await openAt("vm-a");
  await trace("at rest", "vm-a", "vm-a", all);
  await untilPortsAreKnown(lab, traced);
  const repairs = repairsIn(lab);
  const lostAtSource = await holdConnections(client, addresses);
  // Connection tracking forgets a UDP flow that is silent for 30 s.
  await meanwhile(
    () => tracer.call("trace", "vm-a", "UDP", fixture.namespace("vm-a")),
    async () => {
      await untilMoved(lab, await calls.drain({ source: "vm-a", ignorePorts }), count);
      await untilServedBy("vm-b", client, addresses);
      expect(await lostAtSource("vm-a")).toEqual([]);
      await untilTargetTakesUdp(lab);
    },
  );
  await openAt("vm-b");
  // If a datagram came shortly before the move, the source remembers its flow as a new one, whose packets pass other rules.
  await fixture.nft("vm-a", "flush set inet baton attempts_begun\nflush set inet baton attempts_replied\n");
  await trace("source", "vm-a", "vm-a", lasting);
  await trace("target, followed flows", "vm-b", "vm-a", lasting);
  await trace("target, own flows", "vm-b", "vm-b", all);

  if (resumes) {
    const lostAtTarget = await holdConnections(client, addresses);
    await untilMoved(lab, await calls.drain({ source: "vm-a", resume: true, ignorePorts }), count);
    await untilServedBy("vm-a", client, addresses);
    expect([await lostAtSource("vm-a"), await lostAtTarget("vm-b")]).toEqual([[], []]);
  }
  expect(repairsIn(lab), "agents have taken their own changes for another program's").toBe(repairs);
  return counts;
}

function repairsIn({ fixture }: OperatedLab): number {
  const logs = ["vm-a", "vm-b"].map((host) => readFileSync(fixture.lab.directory.log(`agent-${host}`), "utf8"));
  return logs.join("").split("another program removed").length - 1;
}

/** Repeats `step` every five seconds until `work` has ended. */
async function meanwhile(step: () => Promise<unknown>, work: () => Promise<void>): Promise<void> {
  const ended = work().then(() => true);
  while (!(await Promise.race([ended, delay(5_000, false)]))) await step();
}

/** The kernel would send all answers of such a server from the host's own address. */
async function expectAnswersAsAsked({ fixture }: OperatedLab, addresses: readonly string[]): Promise<void> {
  const start = (host: string) =>
    Actor.start<WildcardCalls>({ name: fixture.namespace(host) }, "../many-addresses/wildcard.script.ts");
  await using server = await start("vm-a");
  await using client = await start("client1");
  await server.call("serve");
  const asked = [...addresses, ...addresses.toReversed()];
  expect(await client.call("ask", asked)).toEqual(asked);
}

/** No remap fails, and all drain at the same time. */
export async function untilMoved({ calls }: OperatedLab, { id }: Evacuation, count: number): Promise<void> {
  for await (const evacuation of calls.watchEvacuation(id, { signal: AbortSignal.timeout(withinMs + 1_500 * count) })) {
    expect(movesIn("failed", evacuation)).toEqual([]);
    if (movesIn("draining", evacuation).length === count) return;
  }
  throw new Error(`the evacuation ${id} has ended although its connections are open`);
}

/** The target has rules for the ports that the source has reported. A drain is refused until the target has reported its server. */
function untilPortsAreKnown({ fixture }: OperatedLab, address: string): Promise<void> {
  return until("both hosts to report their listeners", withinMs, async () => {
    const preview = JSON.stringify((await fixture.baton("remap", address, "--to", "vm-b", "--dry-run")).json);
    const isMissing = (port: string): boolean => preview.includes(port);
    return (
      ["tcp", "udp"].every((protocol) => isMissing(`${protocol}/${defaultPort + 1}`)) && !isMissing(`tcp/${ports.http}`)
    );
  });
}

/** Every group of addresses has the rule of a settled switch, and no address is still settling. */
function untilTargetTakesUdp({ fixture }: OperatedLab): Promise<void> {
  return until("the target to take new UDP flows", withinMs, async () => {
    // The whole table is larger than the buffer of a command's output.
    const listing = "nft list table inet baton | grep -A 4 -e udp_settling -e 'chain udp_unknown'";
    const lines = await fixture.exec("vm-b", "sh", "-c", listing);
    const [groups, settled] = [/chain udp_unknown/g, /@udp_settling/g].map((name) => lines.match(name)?.length ?? 0);
    return groups !== 0 && settled === groups && !/set udp_settling[^}]*elements/.test(lines);
  });
}
