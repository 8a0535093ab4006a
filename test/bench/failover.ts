/** How long new connections fail after the holder has lost its cable: with baton's failover, and with keepalived's defaults. */
import { setTimeout as delay } from "node:timers/promises";
import { floatingNumber } from "../../services/lab/addresses.ts";
import { monotonicMs } from "../../services/lab/traffic/clock.ts";
import type { Client } from "../../services/lab/traffic/driver.ts";
import { LabFixture, until } from "../system/lab-fixture.ts";
import { OperatedLab, setCable, withinMs } from "../system/operated-lab.ts";

export const failoverDefaults = { deaths: 7 } as const;

interface FailoverOptions {
  readonly deaths: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** Seconds of each death, by what moves the address. */
export type FailoverResult = Readonly<Record<string, readonly number[]>>;

const visitEveryMs = 25;

export async function benchFailover(options: FailoverOptions): Promise<FailoverResult> {
  return {
    keepalived: await ofKeepalived(options),
    "baton, gateways": await ofBaton("gateways", options),
    "baton, lan": await ofBaton("lan", options),
  };
}

async function ofKeepalived({ deaths, say, signal }: FailoverOptions): Promise<number[]> {
  await using fixture = await LabFixture.start("bench-failover", { edge: "keepalived-alone" });
  const seconds: number[] = [];
  for (let death = 0; death < deaths; death++) {
    seconds.push(await outageOf(fixture, fixture.client(), floatingNumber.ipv4, "lb1", signal));
    say(`keepalived: ${seconds.at(-1)} s`);
  }
  return seconds;
}

async function ofBaton(edge: "gateways" | "lan", { deaths, say, signal }: FailoverOptions): Promise<number[]> {
  await using lab = await OperatedLab.start("bench-failover", { edge });
  const seconds: number[] = [];
  for (let death = 0; death < deaths; death++) {
    const [holder, standby] = death % 2 === 0 ? ["vm-a", "vm-b"] : ["vm-b", "vm-a"];
    await lab.guard("vm-a,vm-b", edge === "lan" ? standby : "gw1");
    seconds.push(await outageOf(lab.fixture, lab.fixture.client(), lab.address, holder, signal));
    say(`baton, ${edge}: ${seconds.at(-1)} s`);
    await lab.connected(holder);
    for (const { id } of await lab.calls.listRemaps({ openOnly: true }))
      await lab.calls.waitForRemap(id, "completed", { signal });
  }
  return seconds;
}

/** From the loss of the cable until another server has answered a new connection. Puts the cable back afterwards. */
export async function outageOf(
  fixture: LabFixture,
  client: Client,
  to: string,
  holder: string,
  signal: AbortSignal,
): Promise<number> {
  const visits = async () => (await client.report()).visits;
  await client.visit(to, visitEveryMs);
  await until(`${holder} answers`, withinMs, async () => (await visits()).at(-1)?.server === holder);
  // Both work with timers, so the death comes at a random moment of their periods.
  await delay(2_000 + 1_000 * Math.random(), undefined, { signal });
  await setCable(fixture, holder, "down");
  const diedMs = monotonicMs();
  const answers = async () =>
    (await visits()).flatMap(({ server, atMs, tookMs }) =>
      server !== undefined && server !== holder && atMs + tookMs > diedMs ? [atMs + tookMs] : [],
    );
  await until("another server answers", withinMs, async () => (await answers()).length > 0);
  const backMs = Math.min(...(await answers()));
  await setCable(fixture, holder, "up");
  await client[Symbol.asyncDispose]();
  return Math.round((backMs - diedMs) / 10) / 100;
}

export function failoverTable(result: FailoverResult): string {
  const rows = Object.entries(result).map(([name, seconds]) => {
    const sorted = seconds.toSorted((a, b) => a - b);
    const figures = [sorted[0], sorted[sorted.length >> 1], sorted.at(-1)].map((one) => one?.toFixed(2).padStart(9));
    return `${name.padEnd(18)}${figures.join("")}`;
  });
  return [
    `${"seconds".padEnd(18)}${["least", "median", "most"].map((one) => one.padStart(9)).join("")}`,
    ...rows,
    "",
  ].join("\n");
}
