/** What the verdicts know about a host of a pair or a cluster. An absent fact is no reason against the host. */
import type { DrainStatus } from "../api/drain.ts";
import type { ClientEvidence } from "../api/maintenance.ts";
import type { Use } from "../api/use.ts";
import type { Closing } from "./returning-clients.ts";

/** Something that an operator must mend. */
export interface Fault {
  readonly found: string;
  readonly next: string;
}

/** A host's part in the control plane. */
export interface ControlFacts {
  /** Its control services that don't work. */
  readonly stopped: readonly ("NATS server" | "coordinator" | "tracker")[];
  /**
   * Why the cluster would have no leader without this host. Absent: it would have one.
   * - `only`: there is no other control host.
   * - `irreplaceable`: the others could not replace it even if they all worked.
   * - `majority`: too many of the others are `absent`.
   */
  readonly need?: "only" | "irreplaceable" | "majority" | undefined;
  /** The other control hosts that are drained, or don't work. */
  readonly absent: readonly { readonly host: string; readonly isDrained: boolean }[];
}

export interface ShardFacts {
  /** Shards that another host will take over from this one. */
  readonly leaving: number;
  /** Shards that its trackers keep, because no other member accepts them. */
  readonly staying: number;
}

export interface HostFacts {
  /** As messages call it. */
  readonly host: string;
  /** The addresses of both kinds and the connections that need the host. */
  readonly uses?: readonly Use[] | undefined;
  /** For each address that its drain or its resume has moved. */
  readonly clients?: readonly ClientEvidence[] | undefined;
  readonly drainStatus?: DrainStatus | undefined;
  /** It gets no addresses until it is resumed. */
  readonly isDrained?: boolean | undefined;
  /** Why its servers would not serve clients. */
  readonly servers?: Fault | undefined;
  /** Why the program that moves addresses, such as keepalived, could not take one over at this host. */
  readonly mover?: Fault | undefined;
  /** The same for all hosts that would have to take its addresses. */
  readonly peersMover?: Fault | undefined;

  // Only in a pair.
  /** In a cluster, the remaps stay open for these clients. */
  readonly closings?: readonly Closing[] | undefined;
  /** Why it can't hand its floating addresses to its peers, or why they can't keep them. */
  readonly handover?: Fault | undefined;
  /** A check of the operator that fails at the host that gets the clients. */
  readonly checks?: Fault | undefined;

  // Only in a cluster.
  /** The leader has no connection to its agent. */
  readonly isOffline?: boolean | undefined;
  /** The addresses that its drain has moved to a host whose agent is not connected. */
  readonly atOfflineHosts?: readonly Pick<ClientEvidence, "address" | "target">[] | undefined;
  /** Addresses that its agent serves, although the coordinator does not know that. Only the host itself can tell. */
  readonly overlooked?: readonly string[] | undefined;
  /** A floating address of the host, if the drain does not run there. */
  readonly remoteFloating?: string | undefined;
  /** Addresses of which it is a standby, and which no standby is ready to take over. */
  readonly uncovered?: readonly string[] | undefined;
  readonly control?: ControlFacts | undefined;
  readonly shards?: ShardFacts | undefined;
}
