/** Ten seconds of an agent's schedule in each scenario. */
import { expect, test } from "vitest";
import {
  type CountFacts,
  type KernelQuestions,
  mustReconcile,
  mustRestoreRules,
  mustUpdateRoles,
  nextTick,
  type TickFacts,
} from "../../../src/floating/schedule.ts";

interface Scenario extends Partial<TickFacts & CountFacts> {
  /** By default something happens in every tick. */
  readonly quietSinceMs?: number;
  readonly affirmed?: keyof KernelQuestions;
  /** The agent updates its plans with each report. */
  readonly hasNewPlans?: boolean;
}

function workOf(scenario: Scenario) {
  const work = { ticks: 0, reports: 0, restores: 0, roles: 0, reconciles: 0, questions: 0 };
  const answer = (question: keyof KernelQuestions) => () => {
    work.questions++;
    return question === scenario.affirmed;
  };
  const kernel = {
    hasNewBypass: answer("hasNewBypass"),
    hasOtherPeers: answer("hasOtherPeers"),
    hasNewLinkAddress: answer("hasNewLinkAddress"),
  };
  let lastNumber = 0;
  for (let nowMs = 0; nowMs < 10_000; work.ticks++) {
    const { number, pauseMs, due } = nextTick(lastNumber, nowMs - (scenario.quietSinceMs ?? nowMs));
    const tick: TickFacts = { due, tables: "quiet", isRerouted: false, hasFault: false, ...scenario };
    lastNumber = number;
    nowMs += pauseMs;
    work.reports += Number(due.report);
    work.restores += Number(mustRestoreRules(tick));
    work.roles += Number(
      mustUpdateRoles(tick, { hasCut: false, isUnderWay: false, isAffordable: true, ...scenario }, kernel),
    );
    work.reconciles += Number(mustReconcile(tick, { hasChanged: due.report && scenario.hasNewPlans === true }, kernel));
  }
  return work;
}

test.each<[string, Scenario, Partial<ReturnType<typeof workOf>>]>([
  ["wakes only for its reports at rest", { quietSinceMs: -60_000 }, { ticks: 20, roles: 1, reconciles: 1 }],
  ["calms down six seconds after an event", { quietSinceMs: 0 }, { ticks: 129, reconciles: 4 }],
  ["counts a drain every second", {}, { ticks: 200, roles: 10, reconciles: 5, restores: 0, questions: 110 }],
  ["counts in the tick after a cut", { hasCut: true }, { roles: 200 }],
  ["postpones an expensive count", { hasCut: true, isAffordable: false }, { roles: 0 }],
  ["continues a long count in every tick", { isUnderWay: true, isAffordable: false }, { roles: 200 }],
  ["never postpones a move", { isRerouted: true, isAffordable: false }, { roles: 200, reconciles: 200 }],
  ["looks for a bypass five times a second", { affirmed: "hasNewBypass" }, { roles: 50 }],
  ["restores damaged rules in the same tick", { tables: "damaged" }, { restores: 200 }],
  ["repeats a refused restore twice a second", { tables: "damaged", hasFault: true }, { restores: 20 }],
  ["checks its rules when a firewall changes", { tables: "disturbed" }, { restores: 0, reconciles: 200 }],
  ["repeats a refused change twice a second", { tables: "disturbed", hasFault: true }, { reconciles: 20 }],
  ["follows a plan within a report", { hasNewPlans: true }, { reconciles: 20 }],
  ["follows its peers within a report", { affirmed: "hasOtherPeers" }, { reconciles: 20 }],
  ["follows a link-layer address within 200 ms", { affirmed: "hasNewLinkAddress" }, { reconciles: 50 }],
])("the floating agent %s, and reports twice a second", (_, scenario, expected) => {
  expect(workOf(scenario)).toMatchObject({ reports: 20, ...expected });
});
