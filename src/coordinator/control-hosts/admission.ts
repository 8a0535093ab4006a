/** Whom the NATS server of a control host admits. Pure. */
import type { NatsUser } from "../../cluster/authority/nats-permissions.ts";
import { type ControlPlan, type ServerSetting, serverOf } from "./plan.ts";

export interface Admission {
  /** Whether it admits the cluster's members besides the control hosts. */
  readonly isOpen: boolean;
  readonly hostUsers: readonly NatsUser[];
  /** Public keys for the system account. */
  readonly systemKeys: readonly string[];
  /** The server has the store that the cluster began with, which may be in the global account. */
  readonly isFirstGeneration: boolean;
}

export function admissionOf(plan: ControlPlan, { isOpen, peers = [], generation }: ServerSetting): Admission {
  const hosts = plan.hosts.filter((host) => serverOf(plan, host) !== undefined);
  return {
    isOpen,
    hostUsers: hosts.map(({ coordinator, storeKey }) => hostUser(coordinator, storeKey)),
    systemKeys: peers.map(({ systemKey }) => systemKey),
    isFirstGeneration: generation === 0,
  };
}

/** After the host has left. It keeps its own key, because a server without any user admits everybody. */
export function closedAdmission(coordinator: string, storeKey: string, isFirstGeneration: boolean): Admission {
  return { isOpen: false, hostUsers: [hostUser(coordinator, storeKey)], systemKeys: [], isFirstGeneration };
}

function hostUser(name: string, natsKey: string): NatsUser {
  return { role: "coordinator", name, natsKey };
}
