/** How fast a cluster reacts after it has been idle, beside another checkout. The two labs take turns in a random order. */
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { sleep, waitFor } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import type { LabFixture } from "../system/lab-fixture.ts";
import { OperatedLab, withinMs } from "../system/operated-lab.ts";
import { shuffled } from "./cost/rounds.ts";
import { outageOf } from "./failover.ts";
import { type Comparison, compare, type Pair, type Spread } from "./ratio.ts";

export const reactionsDefaults = { rounds: 5 } as const;

interface ReactionsOptions {
  readonly rounds: number;
  /** The folder of another checkout. Default: this one again, as a control. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** An agent has gone to rest after this time. */
const restMs = 2_000;
const timedRepair = `nft flush ruleset; began=$(date +%s%N)
until nft list tables | grep -q ' baton$'; do sleep 0.005; done
echo $((($(date +%s%N) - began) / 1000000))`;

/** Each returns milliseconds. The failover comes last, because hosts with standbys never rest. */
const reactions: Readonly<Record<string, (lab: OperatedLab, signal: AbortSignal) => Promise<number>>> = {
  "repair of flushed rules": async (lab) => Number(await lab.fixture.exec("vm-a", "sh", "-ec", timedRepair)),
  switch: async (lab) => (await lab.fixture.remap(otherThan(await lab.holder()), "completed")).switchMs ?? Number.NaN,
  async "change of the leader"(lab, signal) {
    const leader = await lab.leader();
    const follower = leader === "coordinator1" ? "coordinator2" : "coordinator1";
    const terms = (): number => readFileSync(lab.fixture.lab.directory.log(follower), "utf8").split('"leading"').length;
    const before = terms();
    const beganMs = performance.now();
    await lab.kill(leader);
    await waitFor(() => terms() > before, { signal, timeoutMs: withinMs, what: "the next leader" });
    const tookMs = performance.now() - beganMs;
    await lab.restart(leader);
    for (const instance of ["vm-a", "vm-b"]) await lab.connected(instance);
    return tookMs;
  },
  async failover(lab, signal) {
    const holder = (await lab.holder()) ?? "";
    await lab.guard("vm-a,vm-b", otherThan(holder));
    const seconds = await outageOf(lab.fixture, lab.fixture.client(), lab.address, holder, signal);
    await lab.connected(holder);
    for (const { id } of await lab.calls.listRemaps({ openOnly: true }))
      await lab.calls.waitForRemap(id, "completed", { signal });
    return seconds * 1_000;
  },
};

const otherThan = (instance: string | undefined): string => (instance === "vm-a" ? "vm-b" : "vm-a");

export async function benchReactions({
  rounds,
  peer,
  say,
  signal,
}: ReactionsOptions): Promise<Record<string, Comparison>> {
  await using subject = await startLab(repositoryRoot, "bench-re-a");
  await using other = await startLab(resolve(peer ?? repositoryRoot), "bench-re-b");
  const labs = { subject, peer: other };
  const result: Record<string, Comparison> = {};
  for (const [name, measure] of Object.entries(reactions)) {
    const pairs: Pair[] = [];
    for (let round = 0; round < rounds; round++) {
      const pair = { subject: 0, peer: 0 };
      await sleep(restMs + 1_000 * Math.random(), signal);
      for (const side of shuffled(["subject", "peer"] as const, Math.random))
        pair[side] = await measure(labs[side], signal);
      say(`${name}: ${pair.subject.toFixed(0)} ms, the peer ${pair.peer.toFixed(0)} ms`);
      pairs.push(pair);
    }
    result[name] = compare(pairs);
  }
  return result;
}

/** A checkout's own fixture starts that checkout's services. */
async function startLab(checkout: string, theme: string): Promise<OperatedLab> {
  const module: { LabFixture: typeof LabFixture } = await import(join(checkout, "test/system/lab-fixture.ts"));
  return new OperatedLab(await module.LabFixture.start(theme, { edge: "lan", coordinators: 2, trackers: 1 }));
}

export function reactionsTable(result: Readonly<Record<string, Comparison>>): string {
  const cell = ({ median, min, max }: Spread): string =>
    `${median.toFixed(0)} (${min.toFixed(0)} to ${max.toFixed(0)})`;
  const rows = Object.entries(result).map(([name, { subject, peer }]) => [name, cell(subject), cell(peer)]);
  return [["ms: median (range)", "this checkout", "peer"], ...rows]
    .map((row) => row.map((text) => text.padEnd(26)).join(""))
    .join("\n");
}
