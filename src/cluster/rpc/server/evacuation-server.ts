/** EvacuationService: validates requests, calls the coordinator and encodes its answers. */
import type {
  DrainUndo,
  Evacuation,
  EvacuationOrder,
  EvacuationPlan,
  EvacuationQuery,
  UndoOrder,
} from "../../../core/api/evacuation.ts";
import type { Result } from "../../../core/api/result.ts";
import {
  type DrainRequest,
  EvacuationServiceService,
  type GetEvacuationRequest,
  type ListEvacuationsRequest,
  type StopEvacuationRequest,
  type UndoDrainRequest,
  type WatchEvacuationRequest,
} from "../../gen/baton/v1/evacuation.ts";
import {
  evacuationToProto,
  planToProto,
  readDrainOrder,
  readDrainQuery,
  readEvacuationOrder,
  readEvacuationQuery,
  readOwnEvacuation,
} from "../codec/evacuation-codec.ts";
import { readId, readText } from "../codec/fields.ts";
import { readUndoOrder, undoToProto } from "../codec/undo-codec.ts";
import { handlers, type OnBug, streamHandler } from "./handler.ts";
import type { Service } from "./server.ts";

/** Refusals are returned, not thrown. */
export interface EvacuationApi {
  plan(query: EvacuationQuery): Promise<Result<EvacuationPlan>>;
  start(order: EvacuationOrder): Promise<Result<Evacuation>>;
  undo(order: UndoOrder): Promise<Result<DrainUndo>>;
  get(id: string): Promise<Result<Evacuation>>;
  list(openOnly: boolean): Promise<Result<readonly Evacuation[]>>;
  /** Yields the evacuation now and after changes, until it has ended. Throws a Refusal. */
  watch(id: string, signal: AbortSignal): AsyncIterable<Evacuation>;
  stop(id: string, requestedBy: string): Promise<Result<Evacuation>>;
}

export function evacuationService(api: EvacuationApi, onBug: OnBug): Service {
  const answer = handlers(onBug);
  return [
    EvacuationServiceService,
    {
      planEvacuation: answer(readEvacuationQuery, (query) => api.plan(query), planToProto),
      evacuate: answer(readEvacuationOrder, (order) => api.start(order), evacuationToProto),
      evacuateSelf: answer(readOwnEvacuation, (order) => api.start(order), evacuationToProto),
      planDrain: answer(
        (request: DrainRequest, caller) => readDrainQuery(request, caller?.role === "agent"),
        (query) => api.plan(query),
        planToProto,
      ),
      drain: answer(
        (request: DrainRequest, caller) => readDrainOrder(request, caller?.role === "agent"),
        (order) => api.start(order),
        evacuationToProto,
      ),
      undoDrain: answer(
        (request: UndoDrainRequest, caller) => readUndoOrder(request, caller?.role === "agent"),
        (order) => api.undo(order),
        undoToProto,
      ),
      getEvacuation: answer(
        ({ id }: GetEvacuationRequest) => readId("id", id),
        (id) => api.get(id),
        evacuationToProto,
      ),
      listEvacuations: answer(
        ({ openOnly }: ListEvacuationsRequest) => openOnly,
        (openOnly) => api.list(openOnly),
        (list) => ({ evacuations: list.map(evacuationToProto) }),
      ),
      watchEvacuation: streamHandler(async function* ({ id }: WatchEvacuationRequest, { signal }) {
        for await (const evacuation of api.watch(id, signal)) yield evacuationToProto(evacuation);
      }, onBug),
      stopEvacuation: answer(
        ({ id, requestedBy }: StopEvacuationRequest) => ({
          id: readId("id", id),
          by: readText("requested_by", requestedBy),
        }),
        ({ id, by }) => api.stop(id, by),
        evacuationToProto,
      ),
    },
  ];
}
