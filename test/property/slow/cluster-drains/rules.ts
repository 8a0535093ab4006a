/** What must hold after a drain or a resume. The rules know only what an operator could see, and nothing of the leader's records. */
import type { CommandName } from "../../../support/simulated-commands.ts";
import { type CommandStep, hosts } from "./steps.ts";

export interface Snapshot {
  /** By address. */
  readonly holders: ReadonlyMap<string, string>;
  readonly cordoned: ReadonlySet<string>;
}

/** What has happened in one step. */
export interface Observation {
  readonly step: CommandStep;
  /** The step's last command, and what it has printed. */
  readonly command: CommandName;
  readonly result: string;
  readonly before: Snapshot;
  /** When that command has ended. */
  readonly atEnd: Snapshot;
  /** When no address moves any more. */
  readonly after: Snapshot;
  /** The host still had connections when the command ended. */
  readonly hasConnections: boolean;
  readonly broken: string | undefined;
  /** An earlier step has run the same command for this host, so the undo may take that back too. */
  readonly isRepetition: boolean;
  /** A user has cordoned the host, and nothing has removed that cordon since. */
  readonly hasUserCordon: boolean;
  /** The addresses that earlier drains and shutdowns have moved off the host, and that a resume must bring back. */
  readonly owed: readonly string[];
  /** The addresses that a drain or a resume has moved off the host last, and of which it had connections at the start. */
  readonly awaited: readonly string[];
}

export type Outcome = "success" | "undone" | "interrupted" | "failure";

export function outcomeOf(result: string): Outcome {
  if (result === "done") return "success";
  if (result === "Ctrl-C") return "interrupted";
  return result.includes("has undone") ? "undone" : "failure";
}

interface Rule {
  readonly outcome: Outcome;
  /** Absent: both commands. */
  readonly command?: CommandName;
  holds(seen: Observation): boolean;
}

export const heldBy = (host: string | undefined, { holders }: Snapshot): string[] =>
  [...holders].flatMap(([address, holder]) => (holder === host ? address : []));

/** The addresses that the step has brought to the broken host, while clients were coming. */
function harmed({ step, before, after, broken }: Observation): string[] {
  return step.clients === "always" ? heldBy(broken, after).filter((one) => before.holders.get(one) !== broken) : [];
}

/** Whether the last command is no repetition of the interrupted one, whose work its undo then leaves. */
function beginsAnew({ step: { kind, interrupt, meanwhile }, command }: Observation): boolean {
  const hasRemovedCordon = meanwhile?.event === "cordon" && meanwhile.afterMs <= (interrupt?.afterMs ?? 0);
  return command !== kind || (command === "resume" && hasRemovedCordon);
}

/** Whether the undo may leave this address at another host than before the step. */
function mayDiffer(address: string, seen: Observation): boolean {
  const { step, command, before, after, broken, isRepetition } = seen;
  const [was, is] = [before.holders.get(address), after.holders.get(address)];
  if (beginsAnew(seen)) return true;
  const hasGoneBack = (command === "drain" ? is : was) === step.host;
  return hasGoneBack && (isRepetition || was === broken);
}

const rules: Readonly<Record<string, Rule>> = {
  "a drained host is free": {
    outcome: "success",
    command: "drain",
    holds: ({ step: { host }, atEnd, after, hasConnections }) =>
      [...heldBy(host, atEnd), ...heldBy(host, after)].length === 0 && !hasConnections && after.cordoned.has(host),
  },
  "the clients that a drain has waited for are served": {
    outcome: "success",
    command: "drain",
    holds: ({ step, awaited, after, broken }) =>
      step.clients === "never" || awaited.every((address) => after.holders.get(address) !== broken),
  },
  "a resumed host keeps its addresses": {
    outcome: "success",
    command: "resume",
    holds: ({ step: { host }, before, atEnd, after, owed }) =>
      [...owed, ...heldBy(host, before), ...heldBy(host, atEnd)].every((one) => after.holders.get(one) === host) &&
      !atEnd.cordoned.has(host),
  },
  "a success has moved no clients to the broken host": {
    outcome: "success",
    holds: (seen) => harmed(seen).length === 0,
  },
  "an undo restores the holders": {
    outcome: "undone",
    holds: (seen) =>
      [...seen.before.holders].every(
        ([address, holder]) => seen.after.holders.get(address) === holder || mayDiffer(address, seen),
      ),
  },
  "an undo restores the cordon": {
    outcome: "undone",
    holds(seen) {
      const { step, before, after, hasUserCordon, isRepetition } = seen;
      if (hasUserCordon) return after.cordoned.has(step.host);
      return isRepetition || beginsAnew(seen) || after.cordoned.has(step.host) === before.cordoned.has(step.host);
    },
  },
  "the failing address has left the broken host when the command says undone": {
    outcome: "undone",
    holds: ({ result, atEnd, after, broken }) =>
      [...heldBy(broken, atEnd), ...heldBy(broken, after)].every((address) => !result.includes(address)),
  },
  "an undo fails only if the earlier holder has been drained since": {
    outcome: "failure",
    holds: ({ result }) => !result.includes("could not undo") || result.includes("has been drained since"),
  },
  "a failure names an address that it leaves at the broken host, and a host that can serve it": {
    outcome: "failure",
    holds(seen) {
      const { result, after, broken } = seen;
      const fit = hosts.filter((host) => host !== broken && !after.cordoned.has(host));
      const namesHost = fit.length === 0 || fit.some((host) => result.includes(`--to ${host}`));
      return harmed(seen).length === 0 || (harmed(seen).some((address) => result.includes(address)) && namesHost);
    },
  },
};

export function brokenRules(seen: Observation): string[] {
  return Object.entries(rules).flatMap(([name, { outcome, command = seen.command, holds }]) =>
    outcome === outcomeOf(seen.result) && command === seen.command && !holds(seen) ? name : [],
  );
}
