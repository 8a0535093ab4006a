/** `baton floating wait` */

import { counted } from "../../../src/core/api/units.ts";
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { Census, type Connections, countOf } from "../../../src/floating/census.ts";
import { cutConnections } from "../../../src/floating/cut.ts";
import { findDatabaseWarnings } from "../../../src/floating/databases.ts";
import { recentLosses } from "../../../src/floating/letting-go/ledger.ts";
import { surveyPeers, troublesOf } from "../../../src/floating/survey.ts";
import type { FloatingAddress } from "../../../src/host/dataplane/floating/layout.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { addHint, type FloatingOptions, readFloating, requireFloating } from "./host-config.ts";

export interface WaitOptions extends FloatingOptions {
  readonly deadline?: number;
  readonly onDeadline?: "fail" | "cut";
}

const pollMs = 500;

/** Why an address keeps this host busy. */
type Busy = { address: IpAddress; holdsHere: boolean; tcp: number; udp: number; stillAddressed: boolean };

export async function wait(shell: Shell, named: readonly IpAddress[], options: WaitOptions): Promise<ExitCode> {
  const { terminal, clock, signal } = shell;
  const config = await readFloating(options);
  if (config === undefined || config.served.length === 0)
    throw new CommandFailed(exitCodes.refused, "this host has no floating addresses", addHint);
  if (options.onDeadline !== undefined && options.deadline === undefined)
    throw new CommandFailed(exitCodes.wrongUsage, "--on-deadline needs a --deadline");
  const addresses = named.length === 0 ? config.served : named.map((address) => requireFloating(config, address));
  const endMs = clock.monotonicMs() + (options.deadline ?? Number.POSITIVE_INFINITY);
  using census = new Census();
  warnOfPeers(shell, census, addresses);
  for (const { found, next } of findDatabaseWarnings(census, addresses))
    terminal.note(`warning: ${found}\nnext: ${next}`);
  let shown = "";
  for (;;) {
    const connections = census.connections(addresses);
    const bypassed = census.bypassed(addresses, "sure").map(({ address }) => address);
    const busy = [...connections].flatMap(
      ([address, own]) => busyOf(census, address, own, bypassed.includes(address)) ?? [],
    );
    const text = busy.map(busyText).join("; ");
    if (text !== shown && text !== "") options.json ? terminal.json({ free: false, busy }) : terminal.lines([[text]]);
    shown = text;
    const isLate = clock.monotonicMs() >= endMs;
    if (busy.length === 0 || isLate) {
      const letGo = recentLosses(config, addresses);
      for (const { found, next } of letGo) terminal.note(`warning: ${found}\nnext: ${next}`);
      const cut = busy.length === 0 ? 0 : await cutAtDeadline(shell, busy, connections, options);
      if (options.json) terminal.json({ free: true, cut, ...(letGo.length > 0 && { letGo }) });
      else
        terminal.lines([
          [`This host is free${cut === 0 ? "" : `: ${counted(cut, "connection")} ${cut === 1 ? "was" : "were"} cut`}.`],
        ]);
      return exitCodes.done;
    }
    await clock.sleep(Math.min(pollMs, endMs - clock.monotonicMs()), signal);
  }
}

/** A host is also free if the address or a peer is mistyped. */
function warnOfPeers({ terminal }: Shell, census: Census, addresses: readonly FloatingAddress[]): void {
  const surveyed = surveyPeers(census, addresses);
  const troubles = troublesOf(surveyed);
  for (const { found, next } of troubles) terminal.note(`warning: ${found}\nnext: ${next}`);
  for (const [address, peers] of surveyed)
    if (troubles.length > 0 && !census.holds(address) && !peers.some(({ role }) => role === "holder"))
      terminal.note(`warning: no host is known to hold ${address}\nnext: check the address`);
}

function busyOf(
  census: Census,
  address: IpAddress,
  { sockets, translated, udp }: Connections,
  isBypassed: boolean,
): Busy | undefined {
  const stillAddressed = census.addressesIn(familyOf(address), "strays")?.has(address) === true;
  const busy = {
    address,
    holdsHere: census.holds(address) && !isBypassed,
    tcp: sockets.length + translated.length,
    udp: udp.length,
    stillAddressed,
  };
  return busy.holdsHere || busy.tcp + busy.udp > 0 || stillAddressed ? busy : undefined;
}

function busyText({ address, holdsHere, tcp, udp, stillAddressed }: Busy): string {
  const reasons = [
    ...(holdsHere ? ["this host still holds it"] : []),
    `${counted(tcp, "connection")} and ${counted(udp, "UDP flow")} here`,
    ...(stillAddressed ? ["a neighbour still sends to this host"] : []),
  ];
  return `${address}: ${reasons.join(", ")}`;
}

/** Returns the number of connections and flows that were cut. Throws if the host is not free afterwards. */
async function cutAtDeadline(
  shell: Shell,
  busy: readonly Busy[],
  all: ReadonlyMap<IpAddress, Connections>,
  options: WaitOptions,
): Promise<number> {
  const held = busy.find(({ holdsHere }) => holdsHere);
  if (held !== undefined)
    throw new CommandFailed(
      exitCodes.failed,
      `the deadline has passed, and this host still holds ${held.address}`,
      "move the address first",
    );
  const stray = busy.find(({ stillAddressed }) => stillAddressed);
  if (stray !== undefined)
    throw new CommandFailed(
      exitCodes.failed,
      `the deadline has passed, and a neighbour still sends packets for ${stray.address} to this host`,
      "let the holder announce the address again",
    );
  if (options.onDeadline !== "cut")
    throw new CommandFailed(
      exitCodes.failed,
      "the deadline has passed",
      "wait longer, or reset the connections with --on-deadline cut",
    );
  const { unresettable, unanswered } = await cutConnections(all, shell);
  if (unresettable > 0)
    throw new CommandFailed(exitCodes.failed, "this kernel can't reset connections", "stop the application instead");
  if (unanswered > 0)
    shell.terminal.note(`warning: ${counted(unanswered, "connection")} got no reset, because the ends did not answer`);
  return [...all.values()].reduce((sum, connections) => sum + countOf(connections), 0);
}
