/** The readers of the requests of `baton/client`. This file does not compile until each field of a request has a reader. */
import { randomUUID } from "node:crypto";
import type {
  DrainRequest,
  EvacuateRequest,
  EvacuationFilter,
  EvacuationRequest,
  PlannedMove,
  UndoDrainRequest,
} from "../../../core/api/evacuation.ts";
import { remapGoals } from "../../../core/api/goal.ts";
import type {
  AddressUpdate,
  CreateRemapRequest,
  CreateRemapsRequest,
  FlowFilter,
  FlowSelection,
  RemapFilter,
  RemapRequest,
} from "../../../core/api/requests.ts";
import { readAddress, readId } from "../codec/fields.ts";
import { checks, policy, portRanges, singlePorts } from "./policy.ts";
import { count, fields, flag, listOf, numeric, oneOf, type Reader, type Readers, required, text } from "./values.ts";

/** An address, a name or an id. The coordinator says whether it knows it. */
export const name: Reader<string> = required(text);

export const goal = oneOf(remapGoals);

/** A coordinator would take an empty key for none, and execute this client's repetition too. */
const idempotencyKey: Reader<string | undefined> = (field, value) => {
  const key = text(field, value);
  return key === undefined ? undefined : readId(field, key);
};

const remapFields: Readers<RemapRequest> = { policy, address: name, target: name };

export const remapRequest = fields<RemapRequest>(remapFields);
export const createRemapRequest = fields<CreateRemapRequest>({ idempotencyKey, ...remapFields });
export const createRemapsRequest = fields<CreateRemapsRequest>({
  remaps: required(listOf(remapRequest)),
  idempotencyKey,
});

export const remapFilter = fields<RemapFilter>({ address: text, openOnly: flag, limit: numeric("a number") });
export const flowSelection = fields<FlowSelection>({ client: text, ports: singlePorts });
export const flowFilter = fields<FlowFilter>({ address: name, owner: text, peer: text, limit: count });
export const instanceFilter = fields<{ readonly instance?: string }>({ instance: text });
export const evacuationFilter = fields<EvacuationFilter>({ openOnly: flag });

const plannedMove = fields<PlannedMove>({
  address: (field, value) => readAddress(field, name(field, value)),
  target: name,
});

const sourceFields = { policy, source: name, to: listOf(text) };

export const evacuationRequest = fields<EvacuationRequest>({
  undo: flag,
  ...sourceFields,
});

export const evacuateRequest = fields<EvacuateRequest>({
  undo: flag,
  ...sourceFields,
  parallel: count,
  confirmed: listOf(plannedMove),
  idempotencyKey,
});

const drainFields = { resume: flag, ...sourceFields, ignorePorts: portRanges };

export const drainQuery = fields<Omit<DrainRequest, "idempotencyKey">>(drainFields);
export const drainRequest = fields<DrainRequest>({ ...drainFields, idempotencyKey });

export const undoDrainRequest = fields<UndoDrainRequest>({
  source: name,
  id: name,
  failing: listOf(text),
  idempotencyKey,
});

export interface OwnEvacuationRequest {
  readonly source: string;
  readonly withinMs: number;
  readonly idempotencyKey: string;
}

export const ownEvacuationRequest = fields<OwnEvacuationRequest>({
  source: name,
  withinMs: required(count),
  idempotencyKey: (field, value) => idempotencyKey(field, value) ?? randomUUID(),
});

export const addressUpdate = fields<AddressUpdate>({
  group: text,
  standbys: listOf(text),
  standbyPrefix: text,
  checks,
  // `isCritical && "cut"` also takes an earlier "cut" back.
  onFailover: (field, value) =>
    value === undefined ? undefined : (oneOf(["follow", "cut"])(field, value) ?? "follow"),
});
