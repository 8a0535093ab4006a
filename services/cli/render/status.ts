/** Renders the judgement of a cluster: what the operator must do, the hosts, and the single failures. Also as JSON. */
import { type Json, timeText } from "../../../src/core/api/json.ts";
import type { Facts } from "../../../src/core/status/facts.ts";
import type { Finding, Severity } from "../../../src/core/status/findings.ts";
import { historyText } from "../../../src/core/status/history.ts";
import { type HostRow, hostsOf } from "../../../src/core/status/hosts.ts";
import type { Health, Judgement } from "../../../src/core/status/judge.ts";
import { layoutOf } from "../../../src/core/status/layout.ts";
import { effectText, type SingleFailure } from "../../../src/core/status/single-failures.ts";
import { startingNotes } from "../../../src/core/status/starting.ts";
import { count, listed } from "../../../src/core/status/words.ts";
import { hostTable } from "./hosts.ts";
import { type Line, type Paint, paint } from "./text.ts";

/** The table of hosts shrinks so that the first line stays on the screen, but not below `hostRowsMin`. */
const screenLines = 23;
const hostRowsMin = 6;
const widthMax = 120;
const risksMax = 3;
/** They say "Don't switch the drained host off". An operator who misses that breaks connections. */
const urgentIds: readonly string[] = ["drained-but-needed", "still-draining"];

const healthPaint: Readonly<Record<Health | "starting", Paint>> = {
  starting: "cyan",
  healthy: "green",
  degraded: "yellow",
  failing: "red",
};
const severityPaint: Readonly<Record<Severity, Paint>> = { failure: "red", warning: "yellow", note: "cyan" };

export function statusJson(judgement: Judgement, facts: Facts): Json {
  const { health, starting, leader, parts, findings, singleFailures, isComplete } = judgement;
  const { natsServers, streams } = facts.control;
  const status = { health, starting, leader, findings, singleFailures, singleFailuresComplete: isComplete, parts };
  const { sinceMs, ...sizes } = judgement.history ?? {};
  const history = sinceMs === undefined ? undefined : { since: timeText(sinceMs), ...sizes };
  const hosts = hostsOf(facts, layoutOf(facts));
  // Removes what is undefined.
  return JSON.parse(JSON.stringify({ ...status, ...totalsOf(facts), natsServers, streams, history, hosts })) as Json;
}

function totalsOf({ nodes }: Facts): { readonly addresses: number; readonly openRemaps: number } | undefined {
  if (nodes === undefined) return undefined;
  const addresses = new Set(nodes.instances.flatMap((instance) => instance.addresses)).size;
  return { addresses, openRemaps: nodes.openRemaps.length };
}

/** `columns`: of the terminal; 0 if there is none. `explainsRisks`: adds the reasons and remedies of single failures. */
export function statusLines(judgement: Judgement, facts: Facts, columns: number, explainsRisks = false): Line[] {
  const { starting, findings, history } = judgement;
  const width = widthOf(columns);
  const footer = [
    ...(explainsRisks ? explainedRisks(judgement, width) : briefRisks(judgement, width)),
    ...(history === undefined ? [] : sentence(historyText(history, facts.nowMs), width)),
  ];
  const hosts = hostsOf(facts, layoutOf(facts));
  const verdict = headline(judgement, facts);
  if (!starting) return screen({ findings, verdict, hosts, footer }, columns);
  // The operator only has to wait.
  const notes = startingNotes(findings).flatMap((one) => findingLines(one, width));
  return screen({ findings: [], verdict, hosts, footer: [...notes, ...footer] }, columns);
}

export interface Screen {
  readonly findings: readonly Finding[];
  /** `health` is a word in `text`. */
  readonly verdict: { readonly text: string; readonly health: Health | "starting" };
  readonly hosts: readonly HostRow[];
  readonly footer: readonly Line[];
}

/** The order of the output, for a cluster and for a pair. */
export function screen({ findings, verdict, hosts, footer }: Screen, columns: number): Line[] {
  const width = widthOf(columns);
  const isUrgent = ({ id }: Finding): number => Number(urgentIds.includes(id));
  const tasks = findings.toSorted((a, b) => isUrgent(b) - isUrgent(a)).flatMap((one) => findingLines(one, width));
  const [first = "", ...rest] = wrapped(verdict.text, width);
  const at = first.indexOf(verdict.health);
  const word = paint(verdict.health, healthPaint[verdict.health]);
  const above = [
    ...(tasks.length === 0 ? [] : [...tasks, []]),
    at < 0 ? [first] : [first.slice(0, at), word, first.slice(at + verdict.health.length)],
    ...rest.map((line) => [line]),
  ];
  const below = footer.length === 0 ? [] : [[], ...footer];
  // The table has a header, and a line about the hosts that it leaves out.
  const rowsMax = Math.max(hostRowsMin, screenLines - above.length - below.length - 2);
  return [...above, ...hostTable(hosts, width, rowsMax), ...below];
}

function widthOf(columns: number): number {
  return Math.min(columns || widthMax, widthMax);
}

function headline({ health, starting, leader, findings }: Judgement, facts: Facts): Screen["verdict"] {
  if (starting) return { text: "The cluster is starting. Ask again in a few seconds.", health: "starting" };
  const isDoubtful = findings.some(({ id }) => ["held-back", "store-empty", "no-nodes"].includes(id));
  const totals = isDoubtful ? undefined : totalsOf(facts);
  const sentences = [
    ...(leader ? [`${leader} leads.`] : []),
    ...(totals
      ? [`${count(totals.addresses, "public address", "public addresses")}, ${count(totals.openRemaps, "open remap")}.`]
      : []),
  ];
  return { text: [`The cluster is ${health}.`, ...sentences].join(" "), health };
}

export function findingLines({ severity, text, next }: Omit<Finding, "id">, columns: number): Line[] {
  const width = columns || widthMax;
  const [first = "", ...rest] = wrapped(`${severity}: ${text}`, width);
  return [
    [paint(severity, severityPaint[severity]), first.slice(severity.length)],
    ...[...rest, ...(next === undefined ? [] : wrapped(`  next: ${next}`, width))].map((line) => [line]),
  ];
}

function withoutRisks({ isComplete, leader, parts }: Judgement): Line[] {
  const orGateway = parts.some(({ part, total }) => part === "gateways" && total > 0) ? " or gateway" : "";
  if (isComplete) return [[`It survives the failure of any one control host${orGateway}.`]];
  return leader === undefined ? [] : [["It is not known which single failure it would survive."]];
}

function briefRisks(judgement: Judgement, width: number): Line[] {
  const { singleFailures } = judgement;
  if (singleFailures.length === 0) return withoutRisks(judgement);
  const hidden = singleFailures.length - risksMax;
  const more = hidden > 0 ? `${count(hidden, "more single failure")}, and remedies` : "Reasons and remedies";
  return [
    ...singleFailures.slice(0, risksMax).map((one) => `Without ${one.host}, ${effectText(one)}.`),
    `${more}:  baton status --redundant`,
  ].flatMap((text) => sentence(text, width));
}

function explainedRisks(judgement: Judgement, width: number): Line[] {
  const { singleFailures } = judgement;
  if (singleFailures.length === 0) return withoutRisks(judgement);
  const title = [paint("Single failures that it would not survive:", "bold")];
  return [title, ...singleFailures.flatMap((one) => riskLines(one, width))];
}

function riskLines(failure: SingleFailure, width: number): Line[] {
  const { host, has, next } = failure;
  const texts = [
    `${host} has ${listed(has)}. Without it ${effectText(failure)}.`,
    ...next.map((step) => `  next: ${step}`),
  ];
  return texts.flatMap((text) => sentence(text, width));
}

function sentence(text: string, width: number): Line[] {
  return wrapped(text, width).map((line) => [line]);
}

/** Breaks between words, and indents the further lines. */
function wrapped(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.match(/\s*\S+/g) ?? []) {
    if (line !== "" && line.length + word.length > width) {
      lines.push(line);
      line = `    ${word.trimStart()}`;
    } else line += word;
  }
  return [...lines, line];
}
