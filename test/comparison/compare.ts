/** Runs a scenario on two pairs side by side: the subject with baton, and the control without. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../check/files.ts";
import { type EventName, events } from "./events.ts";
import { type Finding, type GroupFigures, judge, retransmissionAfterMs } from "./judgement.ts";
import { has } from "./keepalived.ts";
import { Pair, together } from "./pair.ts";
import { type Outcome, reportOf, type Step } from "./report.ts";
import type { Scenario } from "./scenario.ts";
import { Traffic } from "./traffic.ts";

export const thisBaton = join(repositoryRoot, "bin/baton");
/** Clients are watched for at least so long after an event, because baton may end a connection seconds later. */
const watchMs = 5_000;
/** Clients that wait in both pairs are watched for so much longer. */
const hangMs = 10_000;
const banAfterPackets = 10;

interface Side {
  readonly pair: Pair;
  readonly traffic: Traffic;
}

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** A failure of the control is a fault of the run, and throws. A failure of only the subject is a finding. */
async function onBoth<T>(control: T, subject: T, work: (side: T) => Promise<unknown>): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  await together([
    work(control),
    work(subject).catch((error: unknown) =>
      findings.push({ rule: "event-failed", about: "pair", text: messageOf(error) }),
    ),
  ]);
  return findings;
}

function figuresOf(control: Side, { pair, traffic }: Side): readonly GroupFigures[] {
  return traffic.groups.map(({ name, kind, mayLetGo, clients }, index) => ({
    name,
    kind,
    mayLetGo: mayLetGo ?? (pair.baton === undefined || has(pair.scenario, "mayLetGo")),
    control: control.traffic.groups[index]?.clients.map((client) => client.figures()) ?? [],
    subject: clients.map((client) => client.figures()),
  }));
}

async function findBans(control: Pair, subject: Pair): Promise<Finding[]> {
  const inControl = await control.takeLogged();
  const inSubject = await subject.takeLogged();
  const text = `logged ${inSubject} packets, and ${inControl} in the control`;
  return inSubject >= inControl + banAfterPackets ? [{ rule: "banned", about: "firewall", text }] : [];
}

async function runEvent(name: EventName, control: Side, subject: Side, hasMoved: boolean): Promise<Step> {
  const event = events[name];
  const unprepared = await onBoth(control, subject, ({ traffic }) => traffic.prepare(event.isPlanned === true));
  const wasDrained = subject.pair.drained !== undefined;
  const step = { name, startedAt: new Date().toISOString(), groups: [] };
  if (unprepared.length > 0) return { ...step, name: `before ${name}`, findings: unprepared };
  const failures = await onBoth(control, subject, async ({ pair, traffic }) => {
    traffic.begin(hasMoved);
    if (event.isLast) traffic[Symbol.dispose]();
    await event.happen(pair);
    traffic.isPoolIdle = false;
  });
  if (event.isLast) return { ...step, findings: failures };
  const { scenario, baton, drained } = subject.pair;
  const mustKeep = scenario.keep === undefined || wasDrained || drained !== undefined;
  const terms = {
    ...event,
    keeps: mustKeep ? event.keeps : undefined,
    isResting: scenario.keep === "planned" && !baton?.hasPlanned,
    lagMs: event.moves && !event.isPlanned ? subject.pair.movedAtMs - control.pair.movedAtMs : 0,
  };
  const watchedMs = performance.now() + watchMs;
  const endMs = watchedMs + hangMs + retransmissionAfterMs(terms.isResting ? 0 : (event.silenceMs ?? 0));
  const isDecided = (): boolean =>
    subject.traffic.unanswered(watchedMs).length === 0 ||
    performance.now() > endMs ||
    judge(figuresOf(control, subject), terms).some(({ rule }) => rule === "waited");
  if (failures.length === 0)
    await subject.pair.machines.until("the clients", () => performance.now() > watchedMs && isDecided());
  const groups = figuresOf(control, subject);
  const bans = await findBans(control.pair, subject.pair);
  return { ...step, groups, findings: [...failures, ...(event.removesRules ? [] : bans), ...judge(groups, terms)] };
}

async function* stepsOf(scenario: Scenario, control: Pair, subject: Pair): AsyncGenerator<Step> {
  const startedAt = new Date().toISOString();
  const failures = await onBoth(control, subject, (pair) => pair.start());
  yield {
    name: "start",
    startedAt,
    groups: [],
    findings: failures.length > 0 ? failures : await findBans(control, subject),
  };
  using inControl = new Traffic(control);
  using inSubject = new Traffic(subject);
  let hasMoved = false;
  for (const name of scenario.events) {
    yield await runEvent(name, { pair: control, traffic: inControl }, { pair: subject, traffic: inSubject }, hasMoved);
    hasMoved ||= events[name].moves === true;
  }
}

/** Stops at the first event with a finding. Without `program`, the subject is a second control. */
export async function compare(scenario: Scenario, program: string | undefined, signal: AbortSignal): Promise<Outcome> {
  const directory = mkdtempSync(join(tmpdir(), "baton-compare-"));
  const steps: Step[] = [];
  let outcome: Outcome = { scenario, steps, verdict: "ok" };
  {
    await using control = new Pair(scenario, undefined, join(directory, "control"), signal);
    await using subject = new Pair(scenario, program, join(directory, "subject"), signal);
    const record = (): Promise<void> => together([control.record(), subject.record()]);
    try {
      for await (const step of stepsOf(scenario, control, subject)) {
        steps.push(step);
        if (step.findings.length === 0) continue;
        outcome = { ...outcome, verdict: "worse", directory };
        await record();
        break;
      }
    } catch (error) {
      outcome = { ...outcome, verdict: "control failed", directory, error: messageOf(error) };
      if (!signal.aborted) await record();
    }
  }
  if (outcome.verdict === "ok" || signal.aborted) rmSync(directory, { recursive: true, force: true });
  else writeFileSync(join(directory, "report.txt"), `${reportOf(outcome)}\n`);
  signal.throwIfAborted();
  return outcome;
}
