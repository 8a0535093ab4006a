/** The processor time of followed packets in the remap of one address, beside that in another checkout. */
import { join, resolve } from "node:path";
import { repositoryRoot } from "../check/files.ts";
import { type LabFixture, privateOf, until } from "../system/lab-fixture.ts";
import { type LoadName, loads, type Path } from "./cost/loads.ts";
import { Meter } from "./cost/meter.ts";
import { type Cost, formatQuartiles } from "./cost/rounds.ts";

export const followedPacketsDefaults = { rounds: 301 } as const;

const setUps = {
  "lan-fast": { edge: "lan", fastPath: true },
  "lan-normal": { edge: "lan", fastPath: false },
  "gateways-fast": { edge: "gateways", fastPath: true },
  "gateways-normal": { edge: "gateways", fastPath: false },
} as const;

type SetUp = keyof typeof setUps;
export const followedSetUps = Object.keys(setUps) as readonly SetUp[];

const measured: readonly LoadName[] = ["udpIn", "udpOut", "tcpEcho", "tcpOut"];
const settleTimeoutMs = 30_000;

interface FollowedPacketsOptions {
  readonly rounds: number;
  readonly setUps: readonly SetUp[];
  /** The folder of another checkout. Default: this one again, as a control. */
  readonly peer: string | undefined;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly setUp: SetUp;
  readonly load: LoadName;
  /** The baseline is the peer. */
  readonly cost: Cost;
}

export async function benchFollowedPackets(options: FollowedPacketsOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const setUp of options.setUps) {
    options.say(setUp);
    await using subject = await startLab(repositoryRoot, "bench-followed-a", setUp);
    await using other = await startLab(resolve(options.peer ?? repositoryRoot), "bench-followed-b", setUp);
    await using meter = await Meter.start(pathOf("peer", other), [pathOf("subject", subject)]);
    await Promise.all([subject, other].map(remap));
    for (const load of measured) {
      options.signal.throwIfAborted();
      rows.push({ setUp, load, cost: (await meter.measure(load, options.rounds))("subject") });
    }
  }
  return rows;
}

/** A checkout's own fixture starts that checkout's services. */
async function startLab(checkout: string, theme: string, setUp: SetUp): Promise<LabFixture> {
  const { edge, fastPath } = setUps[setUp];
  const module: { LabFixture: typeof LabFixture } = await import(join(checkout, "test/system/lab-fixture.ts"));
  return await module.LabFixture.start(theme, { edge }, { BATON_FAST_PATH: String(fastPath) });
}

function pathOf(name: string, fixture: LabFixture): Path {
  const ends = { name, client: fixture.namespace("client1"), server: fixture.namespace("vm-a") };
  const isTranslated = fixture.lab.plan.hosts.some(({ role }) => role === "gateway");
  return { ...ends, address: fixture.publicAddress, ...(isTranslated && { private: privateOf["vm-a"] }) };
}

/** Waits until the target takes new UDP flows. The measured flow must not expire while other loads have their turn. */
async function remap(fixture: LabFixture): Promise<void> {
  for (const setting of ["udp_timeout", "udp_timeout_stream"])
    await fixture.exec("vm-a", "sysctl", "-qw", `net.netfilter.nf_conntrack_${setting}=3600`);
  await fixture.remap("vm-b", "draining", "--channel", "direct", "--udp-idle", "1h");
  await until("the switch to settle", settleTimeoutMs, async () => {
    const rules = await fixture.exec("vm-b", "nft", "list", "ruleset");
    return rules.includes("@udp_settling") && !/set udp_settling[^}]*elements/.test(rules);
  });
}

export function followedPacketsTable(rows: readonly Row[]): string {
  const line = (setUp: string, load: string, ...cells: readonly string[]): string =>
    setUp.padEnd(18) + load.padEnd(32) + cells.map((cell) => cell.padStart(22)).join("");
  return [
    line("", "", "peer", "this checkout's ratio"),
    ...rows.map(({ setUp, load, cost }) =>
      line(setUp, loads[load].title, `${(cost.baselineNs / 1_000).toFixed(2)} µs`, formatQuartiles(cost.ratio)),
    ),
  ].join("\n");
}
