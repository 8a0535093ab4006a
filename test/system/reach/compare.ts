/** Compares what senders reach in one network, first without baton and then in each of baton's states. */
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import type { Firewall } from "./firewalls.ts";

export type Sender = "client" | "banned client" | "neighbour" | "third host" | "container";

/** Each state begins from the one before it: the agents stop during a drain, and then the rules are flushed. */
export const states = ["at rest", "draining", "agent stopped", "rules flushed"] as const;
export type State = (typeof states)[number];

/** The checkout whose baton is tested. `REACH_CHECKOUT` names another version. */
export const checkout: string = process.env["REACH_CHECKOUT"] ?? repositoryRoot;
export const program: string = join(checkout, "bin/baton");

export interface Attempt {
  readonly sender: Sender;
  /** What the sender wants to open, such as "udp/7001". With baton it may open that by any path, if the control has one. */
  readonly goal: string;
  /** How it tries, if it has several ways. */
  readonly path?: string;
  /** It must succeed, so that a broken network passes no comparison. */
  readonly isWanted?: boolean;
  succeeds(): Promise<boolean>;
}

/** A network with servers, in which baton has changed nothing until the first call of `enter`. */
export interface Network extends AsyncDisposable {
  setFirewall(firewall: Firewall): void | Promise<void>;
  /** For the present state. All run at the same time. */
  attempts(): readonly Attempt[];
  enter(state: State): Promise<void>;
}

/** Returns a line for each attempt that succeeds only with baton, and for each wanted one that fails. */
export async function compareReach(network: Network, firewalls: readonly Firewall[]): Promise<string[]> {
  const faults: string[] = [];
  const allowed = new Set<string>();
  for (const state of ["without baton", ...states] as const) {
    if (state !== "without baton") await network.enter(state);
    for (const firewall of firewalls) {
      await network.setFirewall(firewall);
      const attempts = network.attempts();
      const results = await Promise.all(attempts.map((attempt) => attempt.succeeds()));
      const setting = `firewall by ${firewall.by} with policy ${firewall.policy}`;
      if (results.every(Boolean)) faults.push(`${state}, ${setting}: nothing is closed`);
      for (const [at, { sender, goal, path = "directly", isWanted }] of attempts.entries()) {
        const key = `${setting}: ${sender} to ${goal}`;
        if (results[at] && state === "without baton") allowed.add(key);
        if (results[at] && !allowed.has(key)) faults.push(`${state}, ${key}, ${path}: open only with baton`);
        if (!results[at] && isWanted) faults.push(`${state}, ${key}, ${path}: closed`);
      }
    }
  }
  return faults;
}

export interface Row {
  readonly name: string;
  /** The firewalls with which CI runs the row. The soak runs it with the others. */
  readonly inCi?: readonly Firewall[];
  build(): Promise<Network>;
}
