/** ControlService: validates requests, and calls the coordinator's list of control hosts. */
import type { ControlHostList } from "../../../core/api/control-host.ts";
import type { Result } from "../../../core/api/result.ts";
import { controlNameCharactersMax } from "../../authority/control-token.ts";
import type { Subject } from "../../authority/role.ts";
import {
  ControlServiceService,
  type EnrolControlHostRequest,
  type InviteControlHostRequest,
  type RemoveControlHostRequest,
  type RetryStoreMoveRequest,
} from "../../gen/baton/v1/control.ts";
import { FieldFault, readName, readText } from "../codec/fields.ts";
import { answers, type CreatedToken, readLifetime } from "./authority-server.ts";
import type { OnBug } from "./handler.ts";
import type { Service } from "./server.ts";

export interface ControlApi {
  invite(name: string, lifetimeMs: number, by: string, signal: AbortSignal): Promise<Result<CreatedToken>>;
  remove(name: string, by: string, signal: AbortSignal): Promise<Result<void>>;
  retry(by: string): Promise<Result<void>>;
  list(signal: AbortSignal): Promise<Result<ControlHostList>>;
  /** `host` and the returned plan are JSON. */
  enrol(host: string, caller: Subject | undefined): Promise<Result<string>>;
  publishedPlan(): Promise<Result<string>>;
}

export function controlService(api: ControlApi, onBug: OnBug): Service {
  const answer = answers(onBug);
  return [
    ControlServiceService,
    {
      inviteControlHost: answer(
        readInvitation,
        ({ name, lifetimeMs, by }, { signal }) => api.invite(name, lifetimeMs, by, signal),
        (created) => ({ ...created, expiresAtMs: BigInt(created.expiresAtMs) }),
      ),
      removeControlHost: answer(
        ({ name, requestedBy }: RemoveControlHostRequest) => ({
          name: readName("name", name),
          by: readText("requested_by", requestedBy),
        }),
        ({ name, by }, { signal }) => api.remove(name, by, signal),
        () => ({}),
      ),
      retryStoreMove: answer(
        ({ requestedBy }: RetryStoreMoveRequest) => readText("requested_by", requestedBy),
        (by) => api.retry(by),
        () => ({}),
      ),
      listControlHosts: answer(
        () => ({}),
        (_, { signal }) => api.list(signal),
        (list) => ({ ...list, hosts: [...list.hosts] }),
      ),
      enrolControlHost: answer(
        ({ host }: EnrolControlHostRequest) => readText("host", host),
        (host, { caller }) => api.enrol(host, caller),
        (plan) => ({ plan }),
      ),
      getControlPlan: answer(
        () => ({}),
        () => api.publishedPlan(),
        (plan) => ({ plan }),
      ),
    },
  ];
}

function readInvitation({ name, lifetimeMs, requestedBy }: InviteControlHostRequest) {
  // The names of its services begin with it.
  if (name.length > controlNameCharactersMax)
    throw new FieldFault("name", `at most ${controlNameCharactersMax} characters`, `${name.length} characters`);
  return {
    name: readName("name", name, "node"),
    lifetimeMs: readLifetime(lifetimeMs),
    by: readText("requested_by", requestedBy),
  };
}
