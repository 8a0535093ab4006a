/** Random sequences of an operator's commands at a pair with one broken host. The clients' own record judges each command. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type PairHost, type PairSetup, SimulatedPair } from "../../../support/simulated-pair.ts";
import { drain, type Ending, resume, shutDown } from "../../../support/simulated-pair-commands.ts";

/** keepalived has preempted by then, if it will. */
const settleMs = 5_000;

const setups = fc.record<PairSetup>({
  preempts: fc.constantFrom(true, true, false),
  clients: fc.constantFrom("pool", "pool", "short", "short", "none"),
  pauseMs: fc.constantFrom(200, 200, 15_000),
});
const steps = fc.record({
  kind: fc.constantFrom("drain", "drain", "drain", "resume", "resume", "repeat", "reboot", "restart", "break", "mend"),
  /** `usual`: the host that an operator would choose. */
  at: fc.constantFrom("usual", "usual", "usual", "other"),
  interruptMs: fc.option(fc.constantFrom(50, 600, 1_300, 2_500, 8_000), { nil: undefined, freq: 2 }),
  isInterrupted: fc.boolean(),
  /** The maintenance before a resume has broken the host. */
  returnsBroken: fc.constantFrom(false, false, true),
  closer: fc.constantFrom("hook", "cut"),
  fault: fc.constantFrom("firewall", "firewall", "server"),
});
type Step = typeof steps extends fc.Arbitrary<infer Value> ? Value : never;

interface Command {
  readonly kind: "drain" | "resume";
  readonly host: PairHost;
}

function hostOf(pair: SimulatedPair, { kind, at }: Step): PairHost {
  const drained = pair.hosts.find(({ isDrained }) => isDrained);
  const busy = pair.poolAt ?? pair.holder;
  const usual = kind === "resume" || kind === "break" ? (drained ?? pair.otherThan(busy)) : busy;
  return at === "usual" ? usual : pair.otherThan(usual);
}

/** Returns the outcome, and whether the command was undone. */
async function expectTruth(pair: SimulatedPair, { kind, host }: Command, step: Step): Promise<string> {
  const peer = pair.otherThan(host);
  const before = { holder: pair.holder, isDrained: host.isDrained, failed: pair.failedRequests, poolAt: pair.poolAt };
  const options = { closer: step.closer, interruptMs: step.isInterrupted ? step.interruptMs : undefined };
  const { outcome, text }: Ending = await (kind === "drain" ? drain : resume)(pair, host, options);
  const { holder } = pair;
  const hasHarmed = pair.failedRequests > before.failed && pair.canJudge && !holder.canServe;
  const isUndone = text.includes("has undone");
  const claim = (isTrue: boolean, what: string): void => expect(isTrue, `${what}:\n${text}`).toBe(true);

  if (outcome === "done" && kind === "drain") {
    claim(holder === peer && pair.poolAt !== host && host.isDrained, "a drained host is free");
    claim(!hasHarmed, "no client fails after a successful drain");
    if (before.poolAt === host && pair.canJudge) claim(pair.lastServedBy === peer, "the closed clients are back");
  }
  if (outcome === "done" && kind === "resume") {
    claim(!host.isDrained && !host.givesWay, "a resumed host is in service");
    claim(!hasHarmed || holder !== host, "no client fails at a resumed host");
  }
  if (outcome === "refused") claim(holder === before.holder && host.isDrained === before.isDrained, "nothing changed");
  if (outcome === "failed" && !holder.canServe)
    claim(text.includes(holder === host ? "this host" : holder.address), "a failure names the broken holder");
  claim(text.includes("stays drained") ? host.isDrained : true, "the host stays drained");
  claim(
    pair.hosts.some(({ isDrained }) => !isDrained),
    "one host is in service",
  );

  await pair.clock.advance(settleMs);
  if (isUndone) {
    const hasMovedNothing = text.includes("had moved no address");
    const restored = kind === "resume" || hasMovedNothing ? before.holder : host;
    claim(holder === restored && pair.holder === restored, "an undo has restored the holder for good");
    claim(host.isDrained === (kind === "resume"), "an undo has restored the drained state");
  }
  const hasBlamedPeer = kind === "drain" && outcome === "failed" && text.includes("get no answer");
  if (hasBlamedPeer && host.canServe) claim(isUndone && pair.holder === host, "the address is at the host that serves");
  return `${kind} ${outcome}${isUndone ? " and undone" : ""}${text.includes("keeps them here") ? " and held" : ""}`;
}

async function reboot(pair: SimulatedPair, host: PairHost): Promise<void> {
  const peer = pair.otherThan(host);
  const wasDrained = host.isDrained;
  const { outcome, text, tookMs } = await shutDown(pair, host);
  if (outcome === "done") expect([pair.holder, tookMs < 5_000], text).toEqual([peer, true]);
  await pair.clock.advance(settleMs);
  expect(pair.holder).toBe(peer);
  pair.switchOn(host);
  expect(host.isDrained).toBe(wasDrained);
  await pair.clock.advance(settleMs);
}

test("in any sequence of commands, a pair's success is true, and its undo restores the service (V14, V34, Z27)", async () => {
  const seen = new Set<string>();
  const property = fc.property(setups, fc.array(steps, { minLength: 6, maxLength: 12 }), async (setup, sequence) => {
    using pair = new SimulatedPair(setup);
    let last: Command | undefined;
    for (const step of sequence) {
      const { kind } = step;
      const host = hostOf(pair, step);
      const breaks = kind === "break" || (kind === "resume" && step.returnsBroken);
      if (breaks || kind === "mend") for (const each of pair.hosts) each.fault = undefined;
      if (breaks) host.fault = step.fault;
      if (kind === "drain" || kind === "resume") last = { kind, host };
      if (["drain", "resume", "repeat"].includes(kind) && last) seen.add(await expectTruth(pair, last, step));
      if (kind === "reboot") await reboot(pair, host);
      if (kind === "restart") pair.restartAgent(host);
    }
  });
  await fc.assert(property, { numRuns: 250, plugins: [fc.unbiased()] });
  // Another seed may miss a rare outcome.
  if (process.env["PROPERTY_SEED"] !== undefined) return;
  const outcomes = ["done", "refused", "interrupted", "failed and undone"];
  const expected = outcomes.flatMap((outcome) => [`drain ${outcome}`, `resume ${outcome}`]);
  expect([...seen]).toEqual(expect.arrayContaining([...expected, "drain failed and undone and held"]));
});
