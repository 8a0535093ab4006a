/** MaintenanceService: runs the library's drain and resume inside the leader, for callers that have only gRPC. */
import { drainPolicyOptions } from "../../../core/api/evacuation.ts";
import type { DrainHostRequest, HostReport } from "../../../core/api/maintenance.ts";
import { defaultPolicy } from "../../../core/api/policy.ts";
import { accept, type Result, reject } from "../../../core/api/result.ts";
import type { ControlStatus } from "../../../core/api/status.ts";
import { withUnusedOptions } from "../../../core/api/unused-options.ts";
import type { Clock } from "../../../runtime/clock.ts";
import { type MaintenanceRequest, MaintenanceServiceService } from "../../gen/baton/v1/maintenance.ts";
import { CallFailed } from "../client/failover.ts";
import { checked } from "../client/leader-calls.ts";
import { callFailed, type HostCalls } from "../client/maintenance/calls.ts";
import { drainHost } from "../client/maintenance/host-drain.ts";
import { resumeHost } from "../client/maintenance/host-resume.ts";
import { clientEvidenceToProto } from "../codec/attempt-codec.ts";
import { drainToProto, readDrainOrder, readDrainQuery } from "../codec/evacuation-codec.ts";
import { readAddress, readText } from "../codec/fields.ts";
import { readPolicy } from "../codec/policy-codec.ts";
import { readUndoOrder } from "../codec/undo-codec.ts";
import { hostRequest } from "../options/host-request.ts";
import type { CoordinatorApi } from "./coordinator-server.ts";
import { handlers, type OnBug, Refusal } from "./handler.ts";
import type { Service } from "./server.ts";

export interface MaintenanceParts {
  readonly api: CoordinatorApi;
  readonly status: () => Promise<ControlStatus>;
  readonly clock: Clock;
}

export function maintenanceService(parts: MaintenanceParts, onBug: OnBug): Service {
  const handlerOf = (run: typeof drainHost, resume: boolean) =>
    handlers(onBug)(
      (message: MaintenanceRequest) => ({
        request: readRequest(message, resume),
        by: readText("requested_by", message.requestedBy),
      }),
      async ({ request, by }, signal): Promise<Result<HostReport>> => {
        try {
          const report = await run({ calls: localCalls(parts, by), clock: parts.clock, signal }, request);
          return accept(resume ? report : withUnusedOptions(request, report));
        } catch (error) {
          if (error instanceof CallFailed) return reject(error.received);
          if (signal.aborted)
            return reject({ code: "ABORTED_BY_OPERATOR", message: "the caller has cancelled the call" });
          throw error;
        }
      },
      ({ moves, notices, clients }) => ({
        moves: [...moves],
        notices: [...notices],
        clients: clientEvidenceToProto(clients),
      }),
    );
  return [
    MaintenanceServiceService,
    { drainHost: handlerOf(drainHost, false), resumeHost: handlerOf(resumeHost, true) },
  ];
}

/** Throws a FieldFault. */
function readRequest(message: MaintenanceRequest, resume: boolean): DrainHostRequest {
  const policy = message.policy && { ...message.policy, ...(resume && { deadlineMs: undefined }) };
  // It refuses the options of a remap that a drain does not have, and texts and lists that exceed their limits.
  readDrainQuery({ ...message, source: message.instance, resume, policy, idempotencyKey: "" }, false);
  const given = readPolicy(message.policy);
  const { instance, to, ignorePorts, ignore, dryRun } = message;
  return hostRequest("", {
    ...Object.fromEntries(drainPolicyOptions.map((name) => [name, given[name]])),
    ...(!message.policy?.onDeadline && { onDeadline: undefined }),
    ...{ instance, to, ignorePorts, ignore, dryRun },
  });
}

export function localCalls({ api, status }: MaintenanceParts, requestedBy: string): HostCalls {
  const { evacuations } = api;
  const all = { pageSize: 0, pageToken: "" };
  return {
    planDrain: (request) => answerOf(evacuations.plan(checked(() => readDrainQuery(drainToProto(request), false)))),
    drain: (request) => {
      const message = { ...drainToProto(request), requestedBy };
      return answerOf(evacuations.start(checked(() => readDrainOrder(message, false))));
    },
    undoDrain: ({ source, id, failing = [], idempotencyKey = "" }) => {
      const message = { source, id, failing: [...failing], idempotencyKey, requestedBy };
      return answerOf(evacuations.undo(checked(() => readUndoOrder(message, false))));
    },
    watchEvacuation: (id, { signal }) => evacuations.watch(id, signal),
    stopEvacuation: (id) => answerOf(evacuations.stop(id, requestedBy)),
    cordonInstance: (name, cordoned) => answerOf(api.cordonInstance(name, cordoned, requestedBy)),
    listInstances: async () => (await answerOf(api.listInstances(all))).items,
    listAddresses: async () => (await answerOf(api.listAddresses({ ...all, instance: "" }))).items,
    listFloatingAddresses: () => answerOf(api.listFloatingAddresses("")),
    listRemaps: async (_open, { signal }) =>
      (
        await answerOf(
          api.listRemaps({ ...all, address: undefined, openOnly: true, pageSize: Number.MAX_SAFE_INTEGER }, signal),
        )
      ).items,
    previewRemap: ({ address, target, policy }, { signal }) => {
      const move = checked(() => ({ address: readAddress("address", address), target }));
      return answerOf(api.previewRemap({ ...move, policy: { ...defaultPolicy, ...policy } }, signal));
    },
    listMembers: () => answerOf(api.listMembers()),
    getStatus: status,
  };
}

/** A coordinator that does not lead ends the call at once, so that the caller asks the leader. */
export async function answerOf<T>(call: Promise<Result<T>>): Promise<T> {
  const result = await call;
  if (result.ok) return result.value;
  throw result.error.code === "NOT_LEADER" ? new Refusal(result.error) : callFailed(result.error);
}
