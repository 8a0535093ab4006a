/** Converts what a draining host says about its hook and its connections. The reader throws a FieldFault. */
import { type DrainStatus, drainHookStates, heldPortsMax } from "../../../core/api/drain-status.ts";
import type * as proto from "../../gen/baton/v1/inventory.ts";
import { readList, readText } from "./fields.ts";
import { readServicePort } from "./port-codec.ts";

export function drainStatusToProto({ hook, held, isSample }: DrainStatus): proto.DrainStatus {
  return { hook: hook.state, hookMessage: hook.message, held: [...held], isSample };
}

export function readDrainStatus({ hook, hookMessage, held, isSample }: proto.DrainStatus): DrainStatus {
  return {
    hook: {
      state: drainHookStates.find((known) => known === hook) ?? "waiting",
      message: readText("drain_status.hook_message", hookMessage),
    },
    held: readList("drain_status.held", held, heldPortsMax, ({ port, program, busy, idle, vanished }, field) => ({
      port: readServicePort(port, `${field}.port`),
      program: readText(`${field}.program`, program),
      ...{ busy, idle, vanished },
    })),
    isSample,
  };
}
