/**
 * Cuts of a drain. A cut of some connections, and a cut that is spread over time, are orders that the source's agent carries
 * out and reports. When an order for all connections is done, the phase `cut` resets what is left, and ends the drain.
 */
import type { FlowSelection } from "../api/requests.ts";
import { type CutOrder, cutOrdersMax } from "../node/state.ts";
import { drainReportOf } from "./figures.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { type Context, type EventOf, enter, refused, type StateIn, type Step, stay, store } from "./transition.ts";
import { lackOf } from "./world.ts";

type Draining = StateIn<"draining">;

const cutsAll = ({ client, ports }: CutOrder): boolean => client === undefined && ports === undefined;

export function isCutGradually({ cuts }: Pick<RemapRecord, "cuts">): boolean {
  return cuts?.some(cutsAll) === true;
}

/** All connections are being reset, at once or over some time. */
export function isCutOrdered(record: RemapRecord): boolean {
  return (record.phase.kind === "draining" && record.phase.cut) || isCutGradually(record);
}

export function cutDraining(state: Draining, _event: EventOf<"cut">, context: Context): Step {
  if (isCutOrdered(state.record) || state.record.phase.retiring === true) return stay(state);
  return beginCut(state, context);
}

export function beginCut(state: RemapState, context: Context): Step {
  const isGradual = (state.record.policy.cutOverMs ?? 0) > 0;
  return isGradual ? order(state, {}) : enter(state, { kind: "draining", cut: true }, context);
}

export function cutSome(state: Draining, { client, ports }: EventOf<"cut-some">, { view }: Context): Step {
  const { source, phase, cuts = [] } = state.record;
  const [tooOld] = lackOf("cuts", [source], view.world);
  if (tooOld !== undefined) return refused(state, tooOld.code, tooOld.message);
  const open = cuts.filter(({ done }) => !done);
  const isRepeat = open.some((cut) => cut.client === client && cut.ports?.join() === ports?.join());
  if (phase.cut || phase.retiring === true || isRepeat) return stay(state);
  // One place stays free for a cut of all connections.
  if (open.length >= cutOrdersMax - 1)
    return refused(state, "LIMIT_EXCEEDED", `${open.length} cuts of this remap are under way: wait until one is done`);
  return order(state, { ...(client && { client }), ...(ports && { ports }) });
}

function order(state: RemapState, selection: FlowSelection): Step {
  const { cuts = [], policy } = state.record;
  const forgotten = cuts.length < cutOrdersMax ? undefined : cuts.find(({ done }) => done);
  const added = { id: (cuts.at(-1)?.id ?? 0) + 1, ...selection, overMs: policy.cutOverMs ?? 0 };
  return store(state, { cuts: [...cuts.filter((cut) => cut !== forgotten), added] });
}

/** Stores the orders that the source has carried out. Undefined if it has reported no new one. */
export function noteCutsDone(state: Draining, context: Context): Step | undefined {
  const reported = drainReportOf(state, context)?.cutsDone ?? [];
  const { cuts: before = [], phase } = state.record;
  const done = before.filter((cut) => !cut.done && reported.includes(cut.id));
  if (done.length === 0) return undefined;
  const cuts = before.map((cut): CutOrder => (done.includes(cut) ? { ...cut, done: true } : cut));
  return done.some(cutsAll) ? enter(state, { ...phase, cut: true }, context, { cuts }) : store(state, { cuts });
}
