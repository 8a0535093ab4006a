/** What a command does if the operator has logged in at an address for whose connections it waits. */
import type { SocketEnds } from "../../src/core/flow/observe.ts";
import { findOwnLogins } from "../../src/host/connections/own-logins.ts";
import { outliveTerminal } from "./process-end.ts";
import type { Shell } from "./shell.ts";

const fates = {
  awaited: "the drain waits until you log out",
  cut: "the drain waits for it, and then resets it",
  broken: "it breaks when the address moves",
} as const;

export type LoginFate = keyof typeof fates;

/** @param again the command that continues the wait */
export function loginWarning(login: SocketEnds, fate: LoginFate, again: string): string {
  return `warning: your own SSH session from ${login.remote} uses ${login.local}, so ${fates[fate]}
next: close this session, log in at the host's own address, and run  ${again}  there; closing it does not undo the drain`;
}

/**
 * Warns of each login that the drain affects, and lets this process continue when the login ends. Returns whether there is one.
 * @param fateOf undefined if the drain does not move the login's `local` address
 */
export function prepareForOwnLogin(
  { terminal }: Shell,
  fateOf: (login: SocketEnds) => LoginFate | undefined,
  again: string = "baton drain",
): boolean {
  const warnings = findOwnLogins().flatMap((login) => {
    const fate = fateOf(login);
    return fate === undefined ? [] : loginWarning(login, fate, again);
  });
  for (const warning of warnings) terminal.note(warning);
  if (warnings.length > 0) outliveTerminal();
  return warnings.length > 0;
}
