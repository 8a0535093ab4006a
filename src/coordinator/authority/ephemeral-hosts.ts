/** The authority's records of the hosts that have joined with reusable tokens. forgetting.ts decides when one of them goes. */
import { isNodeRole } from "../../cluster/authority/role.ts";
import { accept, type Result } from "../../core/api/result.ts";
import type { AccessStore } from "./access-store.ts";
import { type Admission, forgetter, openAdmissions } from "./admissions.ts";
import { type RevocationParts, revoke } from "./revocation.ts";

export interface EphemeralHostsOptions extends RevocationParts {
  readonly store: Pick<AccessStore, "create" | "isRead">;
}

export class EphemeralHosts {
  readonly #options: EphemeralHostsOptions;
  #listed: { readonly changes: number; readonly hosts: readonly Admission[] } | undefined;

  constructor(options: EphemeralHostsOptions) {
    this.#options = options;
  }

  /** Undefined while the records may be outdated. */
  list(): readonly Admission[] | undefined {
    const { records, store } = this.#options;
    if (!store.isRead) return undefined;
    if (this.#listed?.changes !== records.changes)
      this.#listed = { changes: records.changes, hosts: openAdmissions(records) };
    return this.#listed.hosts;
  }

  /** Whether the name now belongs to another host, or an administrator has created a token for it. */
  isReplaced({ name, natsKey }: Admission): boolean {
    const { records, clock } = this.#options;
    return (
      records.unrevoked().some(([, one]) => isNodeRole(one.role) && one.name === name && one.natsKey !== natsKey) ||
      records.openTokens(clock.nowMs()).some(([, one]) => one.name === name)
    );
  }

  /** Succeeds also if the host is revoked already, or has never got a certificate. */
  async revoke({ name }: Admission): Promise<Result<unknown>> {
    const revoked = await revoke(this.#options, name, "node", forgetter);
    return revoked.ok || revoked.error.code !== "UNKNOWN_MEMBER" ? revoked : accept(undefined);
  }

  /** Ends the admission. From then on, a reusable token may give the name again. */
  async end({ id }: Admission): Promise<Result<unknown>> {
    const { store, clock } = this.#options;
    return await store.create(`departure.${id}`, { atMs: clock.nowMs() });
  }

  wasForgotten(serial: string): boolean {
    return this.#options.records.get("revoked", serial)?.by === forgetter;
  }
}
