/** The processor time of packets at an idle instance and during a drain, beside the same paths without an agent. */
import { defaultPort, type LoadName, loads } from "./cost/loads.ts";
import { Meter } from "./cost/meter.ts";
import { type Cost, formatQuartiles } from "./cost/rounds.ts";
import { Paths, type ServerName } from "./follow/paths.ts";

export const followDefaults = { rounds: 151 } as const;

interface Part {
  /** The titles of the paths with baton. */
  readonly subjects: Readonly<Partial<Record<ServerName, string>>>;
  readonly loads: readonly LoadName[];
}

const followedFlows = 100_000;
const small: readonly LoadName[] = ["udpIn", "udpOut", "tcpEcho"];
const bulk: readonly LoadName[] = ["tcpIn", "tcpOut"];

/** By the value of `--only`. */
const parts = {
  idle: { subjects: { source: "idle instance", second: "idle instance, second private address" }, loads: small },
  followed: { subjects: { source: "followed" }, loads: [...small, ...bulk] },
  segments: { subjects: { source: "followed, without segmentation offload" }, loads: bulk },
  target: {
    subjects: { target: `own flows of a target that follows ${followedFlows.toLocaleString("en")}` },
    loads: [...small, "tcpNew"],
  },
} as const satisfies Record<string, Part>;

export type FollowPart = keyof typeof parts;
export const followParts = Object.keys(parts) as readonly FollowPart[];

export interface FollowOptions {
  readonly parts: readonly FollowPart[];
  readonly rounds: number;
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Row {
  readonly title: string;
  readonly load: LoadName;
  readonly baton: Cost;
  /** A second path without an agent. */
  readonly control: Cost;
}

export interface FollowResult {
  readonly bench: "follow";
  readonly rounds: number;
  readonly rows: readonly Row[];
}

/** Every turn of a load sends more packets. */
const packetsPerRoundMin = 100;

export async function benchFollow(options: FollowOptions): Promise<FollowResult> {
  const wants = (part: FollowPart): boolean => options.parts.includes(part);
  await using paths = await Paths.open(options.say, options.signal);
  const rows: Row[] = [];
  if (wants("idle")) {
    await using meter = await startMeter(paths, "idle");
    rows.push(...(await measure(meter, parts.idle, options)));
  }

  await using old = await startMeter(paths, "followed");
  await paths.remap();
  await paths.setExtraHop("on");
  if (wants("followed")) rows.push(...(await measureOverHops(paths, old, parts.followed, options)));
  if (wants("segments")) {
    await paths.setSegmentationOffload("off");
    rows.push(...(await measureOverHops(paths, old, parts.segments, options)));
    await paths.setSegmentationOffload("on");
  }

  if (wants("target")) {
    await paths.setExtraHop("off");
    await paths.followMore(followedFlows);
    await using meter = await startMeter(paths, "target");
    rows.push(...(await measure(meter, parts.target, options)));
  }
  return { bench: "follow", rounds: options.rounds, rows };
}

/** Each part has ports of its own, because the sockets of another may still exist. */
function startMeter(paths: Paths, part: FollowPart): Promise<Meter> {
  const port = defaultPort + 2 * followParts.indexOf(part);
  const others = ["control", ...Object.keys(parts[part].subjects)] as ServerName[];
  return Meter.start(
    paths.to("plain", port),
    others.map((name) => paths.to(name, port)),
  );
}

async function measure(meter: Meter, part: Part, { rounds, say, signal }: FollowOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const load of part.loads) {
    signal.throwIfAborted();
    say(`${Object.values(part.subjects)[0]}: ${loads[load].title}`);
    const costOf = await meter.measure(load, rounds);
    for (const [name, title] of Object.entries(part.subjects))
      rows.push({ title, load, baton: costOf(name), control: costOf("control") });
  }
  return rows;
}

/** Throws if the packets have not taken the extra hops. */
async function measureOverHops(paths: Paths, meter: Meter, part: Part, options: FollowOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const load of part.loads) {
    const before = await paths.sentByHops();
    rows.push(...(await measure(meter, { ...part, loads: [load] }, options)));
    for (const [host, sent] of await paths.sentByHops())
      if (sent - (before.get(host) ?? 0) < options.rounds * packetsPerRoundMin)
        throw new Error(`the traffic did not pass ${host}`);
  }
  return rows;
}

export function followTable({ rounds, rows }: FollowResult): string {
  const line = (title: string, ...cells: readonly string[]): string =>
    title.padEnd(44) + cells.map((cell) => cell.padStart(21)).join("");
  return [
    ...[...Map.groupBy(rows, ({ title }) => title)].flatMap(([title, some]) => [
      line(title, "without an agent", "baton adds", "ratio (quartiles)", "control"),
      ...some.map(({ load, baton, control }) =>
        line(
          `  ${loads[load].title}`,
          ...[baton.baselineNs, baton.extraNs].map((timeNs) => `${(timeNs / 1_000).toFixed(2)} µs`),
          ...[baton, control].map(({ ratio }) => formatQuartiles(ratio)),
        ),
      ),
      "",
    ]),
    `The ratio is the processor time with baton divided by that without an agent: the median of ${rounds} rounds.`,
    "Followed packets are compared with plain routing over the same extra hop. All paths pass the same gateway.",
  ].join("\n");
}
