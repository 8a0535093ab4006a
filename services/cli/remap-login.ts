/** Finds out whether a cluster's remaps wait for the operator's own login. */
import { networkInterfaces } from "node:os";
import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { Evacuation, EvacuationPlan } from "../../src/core/api/evacuation.ts";
import { hasEnded } from "../../src/core/api/goal.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import { parseIpAddress } from "../../src/core/flow/address.ts";
import type { SocketEnds } from "../../src/core/flow/observe.ts";
import type { LoginFate } from "./own-login.ts";
import type { Shell } from "./shell.ts";

type Move = Pick<Remap, "address" | "sourcePrivate" | "policy">;
/** Remaps that have started, and addresses that wait for their turn. */
export type Awaited = Pick<EvacuationPlan, "underWay"> & Partial<Omit<EvacuationPlan, "underWay">>;

/** A command does not wait longer for the trackers. */
const trackersMs = 2_000;

/**
 * Warns of each such login, and returns whether there is one.
 * @param awaited is called only if the operator has logged in with SSH
 * @param again the command that continues the wait
 */
export async function warnOfAwaitedLogin(
  { terminal, signal }: Shell,
  coordinators: BatonClient,
  awaited: () => Awaited | Promise<Awaited>,
  again: string,
): Promise<boolean> {
  let isAwaited = false;
  try {
    const logins = (await import("../../src/host/connections/own-logins.ts")).findOwnLogins();
    if (logins.length === 0) return false;
    const { loginWarning } = await import("./own-login.ts");
    const moves = await movesFromHere(coordinators, await awaited());
    for (const login of logins) {
      const move = await moveOf(coordinators, login, moves);
      if (move !== undefined) terminal.note(loginWarning(login, fateIn(move), again));
      isAwaited ||= move !== undefined;
    }
  } catch {
    // The command works without the warning, as on a computer whose kernel baton can't read.
    signal.throwIfAborted();
  }
  return isAwaited;
}

export async function awaitedOf(coordinators: BatonClient, evacuation: Evacuation): Promise<Awaited> {
  const { source, policy, undo, moves } = evacuation;
  const ids = new Set(moves.map(({ remap }) => remap));
  const underWay = (await coordinators.listRemaps({ openOnly: true })).filter(({ id }) => ids.has(id));
  return { source, policy, ...(undo && { undo }), underWay, moves: moves.filter(({ state }) => state === "waiting") };
}

async function movesFromHere(coordinators: BatonClient, awaited: Awaited): Promise<Move[]> {
  const { underWay, moves = [], policy, source, undo } = awaited;
  const filter = source === undefined || undo ? {} : { instance: source };
  const views = moves.length === 0 ? [] : await coordinators.listAddresses(filter);
  const planned = views.flatMap(({ address, private: sourcePrivate }) =>
    policy && sourcePrivate && moves.some((move) => move.address === address) ? { address, sourcePrivate, policy } : [],
  );
  const own = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.map(({ address }) => parseIpAddress(address)),
  );
  return [...underWay.filter((remap) => !hasEnded(remap)), ...planned].filter(({ sourcePrivate }) =>
    own.includes(sourcePrivate),
  );
}

async function moveOf(coordinators: BatonClient, login: SocketEnds, moves: readonly Move[]): Promise<Move | undefined> {
  for (const move of moves.filter(({ policy }) => policy.ports?.includes(`tcp/${login.localPort}`) ?? true)) {
    if (login.local === move.address) return move;
    // Behind a gateway or a provider, a login arrives at a private address. The trackers know whether it counts as a client's.
    if (login.local !== move.sourcePrivate) continue;
    const filter = { address: move.address, peer: login.remote };
    for await (const flows of coordinators.listFlows(filter, { timeoutMs: trackersMs }))
      if (flows.some(({ key }) => key.protocol === "tcp" && key.peerPort === login.remotePort)) return move;
  }
  return undefined;
}

function fateIn({ policy }: Move): LoginFate {
  if (!policy.follow) return "broken";
  return policy.onDeadline === "cut" || policy.closeIdleMs !== undefined ? "cut" : "awaited";
}
