/** The time of `baton drain` between healthy hosts, beside another checkout. The two take turns in a random order. */
import { join, resolve } from "node:path";
import { sleep } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";
import { Lan } from "../system/floating/lan.ts";
import type { LabFixture } from "../system/lab-fixture.ts";
import { shuffled } from "./cost/rounds.ts";
import { type Comparison, compare, type Pair, type Spread } from "./ratio.ts";

export const drainDefaults = { rounds: 5 } as const;

interface DrainOptions {
  readonly rounds: number;
  /** The folder of another checkout. Default: this one again, as a control. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** Runs `baton drain` or `baton resume` for the host that has the address at first. */
type Command = (verb: "drain" | "resume") => Promise<{ readonly code: number; readonly stderr: string }>;
type SetUp = (checkout: string, side: string, resources: AsyncDisposableStack) => Promise<Command>;

const visitEveryMs = 100;
/** After a resume, the hosts remove the rules of the move within this time. */
const restMs = { cluster: 12_000, pair: 4_000 } as const;

/** No connection is open for long, so the drain's own steps and waits are all that counts. */
const setUps: Readonly<Record<string, readonly [SetUp, restMs: number]>> = {
  "a pair with clients": [(checkout, _, resources) => startPair(checkout, true, resources), restMs.pair],
  "a pair without clients": [(checkout, _, resources) => startPair(checkout, false, resources), restMs.pair],
  "a cluster with clients": [startCluster, restMs.cluster],
};

export async function benchDrain({ rounds, peer, say, signal }: DrainOptions): Promise<Record<string, Comparison>> {
  const result: Record<string, Comparison> = {};
  for (const [name, [setUp, pauseMs]] of Object.entries(setUps)) {
    await using resources = new AsyncDisposableStack();
    const commands = {
      subject: await setUp(repositoryRoot, "a", resources),
      peer: await setUp(resolve(peer ?? repositoryRoot), "b", resources),
    };
    const pairs: Pair[] = [];
    for (let round = 0; round < rounds; round++) {
      const pair = { subject: 0, peer: 0 };
      for (const side of shuffled(["subject", "peer"] as const, Math.random))
        pair[side] = await timeMs(commands[side], "drain");
      say(`${name}: ${pair.subject.toFixed(0)} ms, the peer ${pair.peer.toFixed(0)} ms`);
      pairs.push(pair);
      await Promise.all(Object.values(commands).map((command) => timeMs(command, "resume")));
      await sleep(pauseMs, signal);
    }
    result[name] = compare(pairs);
  }
  return result;
}

async function timeMs(command: Command, verb: "drain" | "resume"): Promise<number> {
  const beganMs = performance.now();
  const { code, stderr } = await command(verb);
  if (code !== 0) throw new Error(`baton ${verb}: exit code ${code}: ${stderr}`);
  return performance.now() - beganMs;
}

async function startPair(checkout: string, hasClients: boolean, resources: AsyncDisposableStack): Promise<Command> {
  const program = join(checkout, "bin/baton");
  const lan = resources.use(new Lan(4));
  lan.startKeepalived("lb1", 150);
  lan.startKeepalived("lb2", 100);
  for (const [host, peer] of [
    ["lb1", "lb2"],
    ["lb2", "lb1"],
  ] as const) {
    const options = ["--peer", lan.own(peer), "--directory", lan.directory(host)];
    const { code, stderr } = await lan.run(host, program, "floating", "add", lan.address, ...options);
    if (code !== 0) throw new Error(`baton floating add: ${stderr}`);
    lan.startAgent(host, program);
    await lan.serve(host, { bound: true });
  }
  for (const host of lan.hosts) await lan.untilHealthy(host);
  if (hasClients) await lan.client("far").visit(lan.address, visitEveryMs);
  return async (verb) => {
    if (verb === "drain") await lan.untilHeldBy("lb1");
    return await lan.run("lb1", program, verb, "--directory", lan.directory("lb1"));
  };
}

/** A checkout's own fixture starts that checkout's services and commands. */
async function startCluster(checkout: string, side: string, resources: AsyncDisposableStack): Promise<Command> {
  const module: { LabFixture: typeof LabFixture } = await import(join(checkout, "test/system/lab-fixture.ts"));
  const fixture = resources.use(await module.LabFixture.start(`bench-drain-${side}`, { edge: "lan", hosts: "real" }));
  await fixture.client().visit(fixture.publicAddress, visitEveryMs);
  return (verb) => fixture.baton(verb, "vm-a");
}

export function drainTable(result: Readonly<Record<string, Comparison>>): string {
  const cell = ({ median, min, max }: Spread): string =>
    `${median.toFixed(0)} (${min.toFixed(0)} to ${max.toFixed(0)})`.padEnd(26);
  const rows = Object.entries(result).map(([name, { subject, peer }]) => name.padEnd(26) + cell(subject) + cell(peer));
  return ["ms: median (range)", `${"".padEnd(26)}${"this checkout".padEnd(26)}peer`, ...rows].join("\n");
}
