/** StatusService. */
import type { BrokenPath } from "../../../core/api/reach.ts";
import { accept } from "../../../core/api/result.ts";
import type { ControlStatus } from "../../../core/api/status.ts";
import { StatusServiceService } from "../../gen/baton/v1/status.ts";
import { controlStatusToProto } from "../codec/status-codec.ts";
import { type OnBug, unaryHandler } from "./handler.ts";
import type { Service } from "./server.ts";

/** Calls that arrive while the status is gathered share it, because gathering asks every server. So no caller can abort it. */
export function statusService(
  gather: () => Promise<ControlStatus>,
  paths: () => readonly BrokenPath[],
  onBug: OnBug,
): Service {
  let gathering: Promise<ControlStatus> | undefined;
  const getStatus = unaryHandler(async () => {
    gathering ??= gather().finally(() => {
      gathering = undefined;
    });
    return accept(controlStatusToProto(await gathering));
  }, onBug);
  const listBrokenPaths = unaryHandler(async () => accept({ paths: [...paths()] }), onBug);
  return [StatusServiceService, { getStatus, listBrokenPaths }];
}
