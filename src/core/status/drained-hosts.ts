/** The findings about drained instances: whether their hosts may be switched off. Pure. */
import type { Reason } from "../api/maintenance.ts";
import { mayBeSwitchedOff } from "../maintenance/verdict.ts";
import type { Facts } from "./facts.ts";
import { factsOfInstance } from "./instance-facts.ts";
import type { Observation } from "./observation.ts";
import { listed, subject } from "./words.ts";

export interface Drained {
  readonly name: string;
  readonly reason: Reason | undefined;
}

/** Waiting does not end these reasons. */
export function drainedButNeeded(facts: Facts): Observation | undefined {
  return observationOf(drainedIn(facts).find(({ reason }) => reason !== undefined && reason.action !== "wait"));
}

export function stillDraining(facts: Facts): Observation | undefined {
  return observationOf(drainedIn(facts).find(({ reason }) => reason?.action === "wait"));
}

export function drainedAndFree(facts: Facts): Observation | undefined {
  const names = drainedIn(facts).flatMap(({ name, reason }) => (reason === undefined ? name : []));
  if (names.length === 0) return undefined;
  return { text: `You can switch ${listed(names)} off.`, next: `baton resume ${names[0]}  afterwards` };
}

export function leftInOrder({ nodes, access }: Facts): Observation | undefined {
  const names = (nodes?.instances ?? []).flatMap((one) => (one.leftInOrder ? one.name : []));
  if (names.length === 0) return undefined;
  const removal = `baton ${access === undefined ? "instances rm" : "nodes remove"} ${names[0]}`;
  return {
    text: `${subject(names, "has", "have")} left after a drain.`,
    next: `baton resume ${names[0]}  when it is back. If it is gone for good:  ${removal}`,
  };
}

function observationOf(drained: Drained | undefined): Observation | undefined {
  if (drained?.reason === undefined) return undefined;
  const { name, reason } = drained;
  return {
    text: `Don't switch the drained host ${name} off: ${reason.text}.`,
    next: reason.action === "wait" ? `baton drain ${name}  waits until you can` : `baton resume ${name}`,
    causes: [reason.cause],
  };
}

/** The connected instances that are drained, each with the first reason why its host must stay on. */
export function drainedIn({ nodes, control }: Facts): Drained[] {
  if (nodes?.ofDrains === undefined) return [];
  const lists = { ...nodes, ...nodes.ofDrains, control };
  return nodes.instances
    .filter(({ drained, connected }) => drained && connected)
    .map((one) => ({ name: one.name, reason: mayBeSwitchedOff(factsOfInstance(one, lists)).reasons[0] }));
}
