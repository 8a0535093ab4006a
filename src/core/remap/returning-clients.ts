/** Keeps the remap of a drain open, and its clients judged, until those that a hook or a cut has sent away have returned (SPEC V34). */
import { awaitedClients, type Closing, returnMaxMs } from "../maintenance/returning-clients.ts";
import { clientEvidenceOf } from "./client-evidence.ts";
import type { RemapState, Wait } from "./record.ts";
import type { Context } from "./transition.ts";
import type { World } from "./world.ts";

export function returnWaits(state: RemapState, { view: { world }, now }: Context): Wait[] {
  const { record, live } = state;
  const by = closerOf(state, world);
  if (by === undefined || live.quiet === undefined || !world.awaitingClients?.has(record.source)) return [];
  const closing = { by, agoMs: now.monotonicMs - live.quiet.sinceMs };
  const awaited = awaitedClients(closing, clientEvidenceOf(state, world));
  if (awaited === undefined) return [];
  const clients = `the clients whose connections ${by === "hook" ? "the drainHook" : "a cut"} has closed`;
  const limit = awaited === "first" ? `, for up to ${returnMaxMs / 1_000} s` : "";
  return [{ node: record.target, what: `to answer ${clients}${limit}`, kind: "node", cause: "awaits-client" }];
}

function closerOf({ record, live: { flows } }: RemapState, { agents }: World): Closing["by"] | undefined {
  const { state = "none" } = agents.get(record.source)?.status.drainStatus?.hook ?? {};
  if (state !== "none" && state !== "waiting" && flows.atSwitch > 0) return "hook";
  return flows.cut > 0 ? "cut" : undefined;
}
