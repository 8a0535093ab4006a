/** Removes a demo's labs before it starts and when it ends. */
import { systemClock } from "../../../src/runtime/clock.ts";
import { removeLab } from "../lab.ts";
import type { Screen } from "./screen.ts";

const cleanUpTimeoutMs = 20_000;

/** Removes what a killed demo has left under these names. Disposal removes the labs, also after `signal` has aborted. */
export async function reserveLabs(
  names: readonly string[],
  screen: Screen,
  signal: AbortSignal,
): Promise<AsyncDisposable> {
  for (const name of names) await removeLab(name, signal);
  return {
    async [Symbol.asyncDispose](): Promise<void> {
      for (const name of names) await removeLab(name, systemClock.timeout(cleanUpTimeoutMs));
      screen.say(names.length === 1 ? "The lab is removed." : "The labs are removed.");
    },
  };
}
