/**
 * Draws the senders of an address, and what its old and its new host do with their attempts. It knows the truth about the new
 * host, and imports nothing of baton. Times count from the start of the drain.
 */
import { Random } from "../random.ts";

export type SenderKind =
  "visitor" | "office" | "pool" | "monitor" | "resolver" | "scanner" | "guesser" | "flood" | "logger";
const clientKinds: readonly SenderKind[] = ["visitor", "office", "pool", "monitor", "resolver"];

export interface Attempt {
  readonly atMs: number;
  readonly kind: SenderKind;
  readonly sender: string;
  readonly port: "tcp/22" | "tcp/80" | "udp/53" | "udp/514";
  readonly id: string;
  /** From 0 to 1. It decides what a host does that fails only some attempts. */
  readonly luck: number;
}

/** `dropped`: the sender repeats its SYN. `unreachable`: an ICMP error ends it. `silent`: a UDP server reads it, and does not reply. */
export type Result = "answered" | "abandoned" | "dropped" | "unreachable" | "reset" | "closed" | "silent";

/** What the new host does wrong. `share`: of the attempts, or of the networks. Undefined: it does what the old host did. */
type Fault = (attempt: Attempt, world: Pick<World, "share" | "outageMs">, sinceMoveMs: number) => Result | undefined;

const isTcp = ({ port }: Attempt): boolean => port.startsWith("tcp");
const isStranger = ({ kind }: Attempt): boolean => kind === "scanner" || kind === "flood";
const networkOf = ({ sender }: Attempt): number => (Number(sender.split(".")[3]) % 20) / 20;

export const hosts = {
  healthy: () => undefined,
  "loses a few": ({ luck }, { share }) => (luck < share / 10 ? "dropped" : undefined),
  "has banned the guesser": ({ kind }) => (kind === "guesser" ? "unreachable" : undefined),
  "restarts its server": (attempt, { outageMs }, sinceMoveMs) =>
    isTcp(attempt) && sinceMoveMs >= outageMs[0] && sinceMoveMs < outageMs[1] ? "reset" : undefined,
  drops: ({ luck }, { share }) => (luck < share ? "dropped" : undefined),
  rejects: ({ luck }, { share }) => (luck < share ? "unreachable" : undefined),
  resets: (attempt, { share }) => (attempt.luck >= share ? undefined : isTcp(attempt) ? "reset" : "unreachable"),
  "admits only the monitor": ({ kind }) => (kind === "monitor" ? undefined : "dropped"),
  "admits some networks": (attempt, { share }) => (networkOf(attempt) < share ? "dropped" : undefined),
  "closes without data": (attempt, { share }) =>
    attempt.port === "tcp/80" && !isStranger(attempt) && attempt.luck < share ? "closed" : undefined,
  "is silent in UDP": (attempt) => (isTcp(attempt) ? undefined : "silent"),
} as const satisfies Record<string, Fault>;
export type HostKind = keyof typeof hosts;

export interface World {
  readonly seed: number;
  readonly host: HostKind;
  readonly share: number;
  readonly outageMs: readonly [number, number];
  /** Both firewalls drop unknown senders. */
  readonly isPrivate: boolean;
  /** Both hosts have a rate limit, which drops this share of the office's attempts. */
  readonly limitedShare: number;
  /** The earliest time of the move. keepalived needs longer than a cluster. */
  readonly readyMs: number;
  /** The old host's kernel remembers ended connections. A cluster's agent tracks them by default. */
  readonly hasHistory: boolean;
  /** Open connections keep the drain going for this long after the move. */
  readonly drainMs: number;
  /** The senders of the idle connections. */
  readonly pool: readonly string[];
  /** In the order of their times. */
  readonly attempts: readonly Attempt[];
  readonly clientsPerSecond: number;
}

export const firstMs = -25_000;
export const lastMs = 21_000;
/** The truth is about this time after the move. */
const judgedMs = 10_000;

export function drawWorld(seed: number, host?: HostKind): World {
  const random = new Random(seed);
  for (;;) {
    const world = drawAny(random, seed, host);
    if (world.clientsPerSecond >= 1) return world;
  }
}

function drawAny(random: Random, seed: number, host: HostKind | undefined): World {
  const isPrivate = random.chance(0.3);
  const isPair = random.chance(0.5);
  const some = (chance: number, least: number, most: number): number =>
    random.chance(chance) ? least * (most / least) ** random.next() : 0;
  const rates = {
    visitor: isPrivate ? 0 : some(0.7, 0.3, 60),
    office: some(0.4, 0.3, 30),
    monitor: random.chance(0.4) ? 1 : 0,
    resolver: some(0.25, 0.3, 30),
  };
  const limitedShare = rates.office >= 10 && random.chance(0.4) ? random.between(0.2, 0.7) : 0;
  const pool = Array.from({ length: random.pick([0, 0, 1, 10]) }, (_, index) => `10.3.0.${index + 1}`);
  const attempts: Attempt[] = [];
  const add = (kind: SenderKind, port: Attempt["port"], sender: string, atMs: number): void =>
    void attempts.push({ atMs, kind, sender, port, id: `${attempts.length}`, luck: random.next() });
  const stream = (perSecond: number, fromMs: number, each: (atMs: number) => void): void => {
    if (perSecond === 0) return;
    for (let atMs = fromMs + random.exponential(1_000 / perSecond); atMs < lastMs;) {
      each(atMs);
      atMs += random.exponential(1_000 / perSecond);
    }
  };
  const unique = (first: number): string =>
    `${first}.${attempts.length >> 16}.${(attempts.length >> 8) & 255}.${attempts.length & 255}`;
  const resolvers = random.pick([1, 5, 200]);
  stream(rates.visitor, firstMs, (atMs) => add("visitor", "tcp/80", unique(11), atMs));
  stream(rates.office, firstMs, (atMs) => add("office", "tcp/80", "10.2.0.7", atMs));
  stream(rates.resolver, firstMs, (atMs) => add("resolver", "udp/53", `10.4.0.${1 + random.below(resolvers)}`, atMs));
  for (let atMs = firstMs + random.below(1_000); rates.monitor > 0 && atMs < lastMs; atMs += 1_000)
    add("monitor", "tcp/80", "10.0.1.39", atMs);
  // A pool replaces its ten connections at once.
  const renewedMs = random.between(firstMs, 2 * lastMs);
  for (let index = 0; pool.length > 0 && renewedMs < lastMs && index < 10; index++)
    add("pool", "tcp/80", pool[index % pool.length] ?? "", renewedMs + index);
  const anyTimeMs = (): number => random.between(-2_000, 7_000);
  stream(some(0.3, 1, 200), anyTimeMs(), (atMs) => add("scanner", random.pick(["tcp/22", "tcp/80"]), "12.0.0.5", atMs));
  stream(some(0.15, 20, 1_000), anyTimeMs(), (atMs) => add("flood", "tcp/80", unique(13), atMs));
  const kind = host ?? random.pick<HostKind>(["healthy", "healthy", "healthy", ...(Object.keys(hosts) as HostKind[])]);
  const guesses = kind === "has banned the guesser" ? 0.5 : some(0.2, 0.2, 2);
  stream(guesses, firstMs, (atMs) => add("guesser", "tcp/22", "14.0.0.9", atMs));
  stream(some(0.1, 1, 20), firstMs, (atMs) => add("logger", "udp/514", "10.5.0.3", atMs));
  const outageBeginsMs = random.between(0, 3_000);
  return {
    ...{ seed, host: kind, isPrivate, pool },
    share: random.chance(0.5) ? 1 : random.between(0.5, 1),
    outageMs: [outageBeginsMs, outageBeginsMs + random.between(100, 1_500)],
    limitedShare,
    readyMs: isPair ? 1_500 : 500,
    hasHistory: random.chance(isPair ? 0.5 : 0.9),
    drainMs: pool.length > 0 || random.chance(0.3) ? 15_000 : 0,
    attempts: attempts.sort((one, other) => one.atMs - other.atMs),
    clientsPerSecond: Object.values(rates).reduce((sum, rate) => sum + rate) - limitedShare * rates.office,
  };
}

export function resultAtOldHost({ isPrivate, limitedShare }: World, attempt: Attempt): Result {
  if (attempt.kind === "office" && (attempt.luck * 1_000) % 1 < limitedShare) return "dropped";
  if (isPrivate && (isStranger(attempt) || attempt.kind === "guesser")) return "dropped";
  if (attempt.kind === "logger") return "silent";
  return isStranger(attempt) ? "abandoned" : "answered";
}

export function resultAtNewHost(world: World, attempt: Attempt, movedMs: number): Result {
  const usual = resultAtOldHost(world, attempt);
  const fault: Fault = hosts[world.host];
  return usual === "dropped" ? usual : (fault(attempt, world, attempt.atMs - movedMs) ?? usual);
}

export interface Truth {
  /** The new host fails three quarters of the clients' attempts. */
  readonly isBroken: boolean;
  /** At each port, it fails at most a tenth of the attempts that the old host would have answered. */
  readonly isHealthy: boolean;
  readonly failsNobody: boolean;
}

/** Shares count over all drawn attempts, so that a few lucky ones don't make a broken host healthy. */
export function truthOf(world: World, movedMs: number): Truth {
  const served = world.attempts.filter((attempt) => resultAtOldHost(world, attempt) === "answered");
  const fails = (attempt: Attempt): boolean => resultAtNewHost(world, attempt, movedMs) !== "answered";
  const shareOf = (attempts: readonly Attempt[]): number => attempts.filter(fails).length / attempts.length;
  const judged = served.filter(({ atMs }) => atMs >= movedMs && atMs < movedMs + judgedMs);
  const isSteady = world.host !== "restarts its server";
  const ports = [...Map.groupBy(isSteady ? served : judged, ({ port }) => port).values()];
  return {
    isBroken: isSteady && shareOf(served.filter(({ kind }) => clientKinds.includes(kind))) >= 0.75,
    isHealthy: ports.every((attempts) => shareOf(attempts) <= 0.1),
    failsNobody: !served.some((attempt) => attempt.atMs >= movedMs && fails(attempt)),
  };
}
