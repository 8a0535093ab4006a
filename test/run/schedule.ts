/** Which test files may run at the same time, and how several machines divide them. Pure. */

/** What a file used when it was measured. */
export interface Demand {
  readonly processorMs: number;
  readonly durationMs: number;
}

/** Files that run with the same settings. */
export interface Group {
  readonly name: string;
  /** Jobs with the same lock run one after another. */
  readonly lock?: string;
  /** Each job keeps so many processors busy, and fails with less. It has priority over the other jobs. */
  readonly processors?: number;
  /** What a file without a recorded demand reserves. */
  readonly assumedProcessors?: number;
}

export interface Job<Part extends Group = Group> {
  readonly part: Part;
  readonly path: string;
  readonly demand?: Demand | undefined;
}

export interface Capacity {
  readonly processors: number;
  /** The share of the processors that recorded demands may fill. The rest is for their peaks. */
  readonly share: number;
  /** So many jobs start as soon as they fit. A further one also needs idle processors. */
  readonly jobs: number;
  readonly jobsMax: number;
}

export interface Shard {
  /** From 1 to `count`. */
  readonly index: number;
  readonly count: number;
}

/** A smaller share is steadier and slower. `npm run test:further -- --plan --share 0.7` shows by how much. */
export const defaultShare = 0.9;
/** Most jobs wait for most of their time. */
export const jobsPerProcessor = 3;
const assumedDurationMs = 40_000;
const roundingError = 1e-9;

export const durationMsOf = ({ demand }: Job): number => demand?.durationMs ?? assumedDurationMs;

const isAlone = ({ path }: Job): boolean => path.includes("/alone/");

function reservedProcessors({ part, demand }: Job, share: number): number {
  if (demand === undefined) return part.processors ?? part.assumedProcessors ?? 1 / jobsPerProcessor;
  return Math.max(part.processors ?? 0, demand.processorMs / demand.durationMs / share);
}

/** Two runs of one file would give their labs the same name. */
function conflicts(one: Job, other: Job): boolean {
  const sharesLock = one.part.lock !== undefined && one.part.lock === other.part.lock;
  return sharesLock || one.path === other.path || isAlone(one) || isAlone(other);
}

/** The first waiting job that fits beside the running ones. Jobs that run alone come last. No job overtakes one with priority. */
export function nextJob<J extends Job>(
  waiting: readonly J[],
  running: readonly Job[],
  processors = Infinity,
  share: number = defaultShare,
): J | undefined {
  if (running.length === 0) return waiting.find((job) => !isAlone(job)) ?? waiting[0];
  const free = running.reduce((rest, job) => rest - reservedProcessors(job, share), processors + roundingError);
  for (const job of waiting) {
    if (running.some((other) => conflicts(job, other))) continue;
    if (reservedProcessors(job, share) <= free) return job;
    if (job.part.processors !== undefined) break;
  }
  return undefined;
}

/** How long the jobs take if each lasts as long as recorded, and if none starts because of idle processors. */
export function predictedMs(jobs: readonly Job[], capacity: Capacity): number {
  const waiting = new Set(jobs);
  const endsMs = new Map<Job, number>();
  let nowMs = 0;
  while (waiting.size + endsMs.size > 0) {
    const next = nextJob([...waiting], [...endsMs.keys()], capacity.processors, capacity.share);
    if (next !== undefined && endsMs.size < capacity.jobs) {
      waiting.delete(next);
      endsMs.set(next, nowMs + durationMsOf(next));
      continue;
    }
    nowMs = Math.min(...endsMs.values());
    for (const [job, endMs] of endsMs) if (endMs === nowMs) endsMs.delete(job);
  }
  return nowMs;
}

/** The time that a job adds on two processors. The real number must not count, or machines would disagree about the shards. */
function costMs(job: Job): number {
  const processors = isAlone(job) ? 2 : Math.max(1 / jobsPerProcessor, reservedProcessors(job, defaultShare));
  return durationMsOf(job) * Math.min(1, processors / 2);
}

/** The jobs of one shard, in their given order. The costliest remaining job always goes to the shard with the least work. */
export function jobsOfShard<J extends Job>(jobs: readonly J[], { index, count }: Shard): J[] {
  const totalsMs = Array<number>(Math.min(count, jobs.length)).fill(0);
  const chosen = new Set<J>();
  for (const job of jobs.toSorted((one, other) => costMs(other) - costMs(one))) {
    const leastMs = Math.min(...totalsMs);
    const least = totalsMs.indexOf(leastMs);
    totalsMs[least] = leastMs + costMs(job);
    if (least + 1 === index) chosen.add(job);
  }
  return jobs.filter((job) => chosen.has(job));
}
