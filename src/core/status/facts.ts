/** Everything that the judgement of a cluster knows. */
import type { Remap } from "../api/remap.ts";
import type { ControlStatus } from "../api/status.ts";
import type { AddressView, FloatingAddressView, GatewayView, InstanceView, MemberView } from "../api/views.ts";

export interface NodeFacts {
  readonly instances: readonly InstanceView[];
  readonly gateways: readonly GatewayView[];
  readonly openRemaps: readonly Pick<Remap, "id" | "phase" | "waitingFor" | "stall">[];
  readonly floating?: readonly FloatingAddressView[];
  /** What the verdict about a drained instance needs too. Absent if there is none, or the caller may not read this. */
  readonly ofDrains?:
    | {
        readonly addresses: readonly AddressView[];
        readonly remaps: readonly Remap[];
        readonly members: readonly MemberView[];
      }
    | undefined;
}

export interface CertificateFact {
  readonly role: string;
  readonly name: string;
  readonly expiresAtMs: number;
  readonly revoked: boolean;
  /** "expired" or "not-yet-valid". */
  readonly fault?: string | undefined;
}

export interface AccessFacts {
  readonly credentials: readonly CertificateFact[];
  /** NATS servers that have not loaded the present members. */
  readonly natsOutdated: readonly string[];
}

export interface Facts {
  readonly nowMs: number;
  readonly control: ControlStatus;
  /** The coordinator's version tells nothing about NATS, so `control` has only what its lists show. */
  readonly isPartial: boolean;
  /** Undefined: no leader has answered. */
  readonly nodes: NodeFacts | undefined;
  /** Undefined: the cluster has no certificates. */
  readonly access: AccessFacts | undefined;
  /** How to get a newer nats-server. */
  readonly natsUpgradeAdvice: string;
}
