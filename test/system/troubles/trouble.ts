/** What a kind of trouble must say about itself. row.ts has the checks that all kinds share. */
import type { Site, Status } from "./site.ts";

/** Of three control hosts, the trouble hits the leader's. */
export const roles = ["control host", "holder", "standby"] as const;
export type Role = (typeof roles)[number];

export interface Row {
  readonly site: Site;
  readonly role: Role;
  /** The host that has the trouble. */
  readonly host: string;
  /** Before the trouble. */
  readonly holder: string;
  readonly standby: string;
  /** The host on which the row types `baton status`: another control host, if there is one. */
  readonly observer: string;
}

export interface Trouble {
  readonly name: string;
  /** The role of the row that CI runs. Without it, only the soak runs this trouble. */
  readonly roleInCi?: Role;
  /** The roles that it hits, in this order. Default: all. */
  readonly roles?: readonly Role[];
  /** Clusters with fewer control hosts skip it. */
  readonly controlHostsMin?: number;
  /** The host answers nobody. If it is the only control host, the holder is the observer. */
  readonly silencesHost?: true;
  begin(row: Row): Promise<void>;
  /** The text of a finding must match while the trouble lasts. */
  cause(row: Row): RegExp;
  /** Further steps and checks, after status has named the cause. */
  meanwhile?(row: Row): Promise<void>;
  /** Without it, baton must end the trouble, and the time of the recovery counts from its beginning. */
  end?(row: Row): Promise<void>;
  /** If the status gives the one command that is needed, types it and returns true. It is then not called again. */
  remedy?(row: Row, status: Status): Promise<boolean>;
  /** Further checks, when the cluster is healthy again. */
  afterwards?(row: Row): Promise<void>;
  /** Whether the address may move, and the connections from before the trouble may break. Default: no. */
  failsOver?(row: Row): boolean;
}
