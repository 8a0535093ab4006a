/** The outcome of a scenario, and its text. Pure. */
import type { Figures, Finding, GroupFigures } from "./judgement.ts";
import { optionsOf, type Scenario } from "./scenario.ts";

export interface Step {
  readonly name: string;
  readonly startedAt: string;
  readonly groups: readonly GroupFigures[];
  readonly findings: readonly Finding[];
}

export interface Outcome {
  readonly scenario: Scenario;
  readonly verdict: "ok" | "worse" | "control failed";
  readonly steps: readonly Step[];
  readonly error?: string;
  /** Has the logs and rulesets after a failure. */
  readonly directory?: string;
}

function summaryOf(clients: readonly Figures[]): string {
  const sum = (figure: "breaks" | "failures"): string =>
    String(clients.reduce((total, client) => total + client[figure], 0)).padStart(2);
  const longestMs = Math.max(...clients.map(({ waitMs }) => waitMs));
  return `${String(longestMs).padStart(5)} ms, ${sum("breaks")} broken, ${sum("failures")} unanswered`;
}

export const headlineOf = ({ verdict, scenario }: Outcome): string => `${verdict}: ${optionsOf(scenario)}`;

export function reportOf(outcome: Outcome): string {
  const lines = outcome.steps.flatMap(({ name, startedAt, groups, findings }) => [
    `  ${name} at ${startedAt}`,
    ...groups.map(
      (group) =>
        `    ${group.name.padEnd(14)} control ${summaryOf(group.control)} | subject ${summaryOf(group.subject)}`,
    ),
    ...findings.map(({ about, text }) => `    WORSE in ${name}, ${about}: ${text}`),
  ]);
  if (outcome.error !== undefined) lines.push(`  ${outcome.error}`);
  if (outcome.directory !== undefined) lines.push(`  logs and rulesets: ${outcome.directory}`);
  return [headlineOf(outcome), ...lines].join("\n");
}
