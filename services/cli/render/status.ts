/** Renders the judgement of a cluster on one screen, and as JSON. */
import { type Json, timeText } from "../../../src/core/api/json.ts";
import type { Facts } from "../../../src/core/status/facts.ts";
import type { Finding, Severity } from "../../../src/core/status/findings.ts";
import { historyText } from "../../../src/core/status/history.ts";
import type { Health, Judgement, Part } from "../../../src/core/status/judge.ts";
import { effectText, type SingleFailure } from "../../../src/core/status/single-failures.ts";
import { startingNotes } from "../../../src/core/status/starting.ts";
import { count, listed } from "../../../src/core/status/words.ts";
import { table } from "./table.ts";
import { type Line, type Paint, paint } from "./text.ts";

/** What does not fit is left to --json. The first finding and the first single failure are always shown. */
const linesMax = 24;
const widthMax = 120;
const versionsMax = 3;

const healthPaint: Readonly<Record<Health, Paint>> = { healthy: "green", degraded: "yellow", failing: "red" };
const severityPaint: Readonly<Record<Severity, Paint>> = { failure: "red", warning: "yellow", note: "cyan" };

export function statusJson(judgement: Judgement, facts: Facts): Json {
  const { health, starting, leader, parts, findings, singleFailures, isComplete } = judgement;
  const { natsServers, streams } = facts.control;
  const status = { health, starting, leader, findings, singleFailures, singleFailuresComplete: isComplete, parts };
  const { sinceMs, ...sizes } = judgement.history ?? {};
  const history = sinceMs === undefined ? undefined : { since: timeText(sinceMs), ...sizes };
  // Removes what is undefined.
  return JSON.parse(JSON.stringify({ ...status, ...totalsOf(facts), natsServers, streams, history })) as Json;
}

function totalsOf({ nodes }: Facts): { readonly addresses: number; readonly openRemaps: number } | undefined {
  if (nodes === undefined) return undefined;
  const addresses = new Set(nodes.instances.flatMap((instance) => instance.addresses)).size;
  return { addresses, openRemaps: nodes.openRemaps.length };
}

/** `columns`: of the terminal; 0 if there is none. */
export function statusLines(judgement: Judgement, facts: Facts, columns: number): Line[] {
  const width = Math.min(columns || widthMax, widthMax);
  const { singleFailures } = judgement;
  const findings = judgement.starting ? startingNotes(judgement.findings) : judgement.findings;
  const parts = judgement.parts.filter(({ part, total }) => part !== "gateways" || total > 0);
  // The line of the history takes the place of an empty one, so that it displaces no finding.
  const history = judgement.history === undefined ? [] : [historyText(judgement.history, facts.nowMs)];
  const head = [headline(judgement, facts), ...(parts.length === 0 ? [] : [history, ...partTable(parts)])];
  const problems = findings.filter(({ severity }) => severity !== "note").map((one) => findingLines(one, width));
  const notes = findings.filter(({ severity }) => severity === "note").map((one) => findingLines(one, width));
  const risks = singleFailures.map((one) => riskLines(one, width));
  // Two lines are empty, one is the title of the risks, and one says what is left out.
  let room = linesMax - head.length - 4 - (problems[0]?.length ?? 0) - (risks[0]?.length ?? 0);
  const fitting = (blocks: readonly Line[][], granted: number): Line[][] =>
    blocks.filter((block, index) => {
      if (index >= granted) room -= block.length;
      return index < granted || room >= 0;
    });
  const shown = [fitting(problems, 1), fitting(risks, 1), fitting(notes, 0)] as const;
  const hidden = findings.length + risks.length - shown.flat().length;
  const found = [...shown[0], ...shown[2]].flat();
  const title = riskTitle(judgement);
  return [
    ...head,
    ...(found.length === 0 ? [] : [[], ...found]),
    ...(title === undefined ? [] : [[], title, ...shown[1].flat()]),
    ...(hidden === 0 ? [] : [[paint(`${hidden} more: baton status --json`, "dim")]]),
  ];
}

function headline({ health, starting, leader, findings }: Judgement, facts: Facts): Line {
  if (starting) return ["The cluster is ", paint("starting", "cyan"), ". Ask again in a few seconds."];
  const isDoubtful = findings.some(({ id }) => ["held-back", "store-empty", "no-nodes"].includes(id));
  const totals = isDoubtful ? undefined : totalsOf(facts);
  const sentences = [
    ...(leader ? [`${leader} leads.`] : []),
    ...(totals
      ? [`${count(totals.addresses, "public address", "public addresses")}, ${count(totals.openRemaps, "open remap")}.`]
      : []),
  ];
  return ["The cluster is ", paint(health, healthPaint[health]), `. ${sentences.join(" ")}`];
}

function partTable(parts: readonly Part[]): Line[] {
  const rows = parts.map(({ part, running, total, versions }) => {
    const all = Object.entries(versions);
    const shown = all.slice(0, versionsMax).map(([version, names]) => {
      if (all.length === 1) return version;
      return `${version} (${names.length > 2 ? names.length : names.join(", ")})`;
    });
    const share = `${running} of ${total}`;
    const text = [...shown, ...(all.length > versionsMax ? ["…"] : [])].join(", ");
    return [part === "nats" ? "NATS servers" : part, running < total ? paint(share, "red") : share, text];
  });
  return table(["SERVICE", "RUNNING", "VERSION"], rows);
}

export function findingLines({ severity, text, next }: Omit<Finding, "id">, columns: number): Line[] {
  const width = columns || widthMax;
  const [first = "", ...rest] = wrapped(`${severity}: ${text}`, width);
  return [
    [paint(severity, severityPaint[severity]), first.slice(severity.length)],
    ...[...rest, ...(next === undefined ? [] : wrapped(`  next: ${next}`, width))].map((line) => [line]),
  ];
}

function riskTitle({ singleFailures, isComplete, leader, parts }: Judgement): Line | undefined {
  if (singleFailures.length > 0) return [paint("Single failures that it would not survive:", "bold")];
  const orGateway = parts.some(({ part, total }) => part === "gateways" && total > 0) ? " or gateway" : "";
  if (isComplete) return [paint(`It survives the failure of any one control host${orGateway}.`, "green")];
  return leader === undefined ? undefined : ["It is not known which single failure it would survive."];
}

function riskLines(failure: SingleFailure, width: number): Line[] {
  const { host, has, next } = failure;
  const texts = [
    `${host} has ${listed(has)}. Without it ${effectText(failure)}.`,
    ...next.map((step) => `  next: ${step}`),
  ];
  return texts.flatMap((text) => wrapped(text, width)).map((line) => [line]);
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
