/** Which authority signs and which ones members trust, from this coordinator's file and the records of a rotation. */

import type { Authority } from "../../cluster/authority/certificate.ts";
import { isNodeRole, type Role } from "../../cluster/authority/role.ts";
import {
  certificateOfKey,
  type EndedAuthority,
  formatAuthorities,
  generationOf,
  hasKeyIdentifiers,
} from "../../cluster/authority/trusted-authorities.ts";
import type { RotationPhase } from "../../cluster/rpc/server/rotation-server.ts";
import type { AccessRecords } from "./records.ts";
import { isIssuedByNew, phaseOf } from "./rotation-phases.ts";
import { openKey } from "./sealed-key.ts";

export interface RotationState {
  /** The number of the new authority. */
  readonly generation: number;
  readonly phase: RotationPhase;
}

/** No certificate of a node is valid for longer, so no flow event that it has signed is. */
const endedKeptMs = 30 * 86_400_000;

export class SigningKeys {
  readonly #records: AccessRecords;
  #own: Authority;
  #generation: number;
  #next: Authority | undefined;
  /** The first authority with key identifiers, if version 0.2.0 has created it. */
  #forStrictClients: string | undefined;

  constructor(keys: Authority, records: AccessRecords) {
    this.#own = { ...keys, certificate: certificateOfKey(keys.certificate, keys.key) };
    this.#generation = generationOf(this.#own.certificate);
    this.#records = records;
  }

  /** The authority of the coordinators' and NATS servers' certificates. */
  get current(): Authority {
    this.#catchUp();
    return this.#own;
  }

  /** The latest rotation. Before the first one, the first authority counts as the result of one that has ended. */
  get rotation(): RotationState | undefined {
    this.#catchUp();
    const generation = this.#generation + (this.#successor() === undefined ? 0 : 1);
    const phase = generation === 1 ? "ended" : phaseOf(this.#records, generation);
    // A coordinator that has just joined does not know the records yet.
    return phase && { generation, phase };
  }

  issuerFor(role: Role): Authority {
    const { current, rotation } = this;
    return (rotation !== undefined && isIssuedByNew(rotation.phase, role) && this.#successor()) || current;
  }

  /** The field `authority` for a member's identity. The first certificate is that of `current`. */
  trustedBy(role: Role, nowMs: number): string {
    const { current, rotation } = this;
    const changing = rotation?.phase === "ended" ? undefined : rotation;
    const pair = changing && this.#records.get("successor", String(changing.generation));
    const all = new Set([current.certificate, ...(pair ? [pair.previous, pair.certificate] : [])]);
    if (isNodeRole(role)) return formatAuthorities({ trusted: [...all], ended: this.#ended(nowMs) });
    const trusted = [...all].map((pem) => (hasKeyIdentifiers(pem) ? pem : (this.#forStrictClients ?? pem)));
    return formatAuthorities({ trusted, ended: [] });
  }

  /**
   * Lets people's strict clients accept an authority without key identifiers. Nodes keep its first certificate, because tokens
   * contain the hash.
   */
  async addKeyIdentifiers(): Promise<void> {
    if (this.#forStrictClients !== undefined || hasKeyIdentifiers(this.#own.certificate)) return;
    const { withKeyIdentifiers } = await import("../../cluster/authority/certificate.ts");
    this.#forStrictClients = await withKeyIdentifiers(this.#own);
  }

  /** Takes each successor to which the coordinators have switched. */
  #catchUp(): void {
    for (let next = this.#successor(); next !== undefined; next = this.#successor()) {
      if (!isIssuedByNew(phaseOf(this.#records, this.#generation + 1) ?? "trusting", "coordinator")) return;
      this.#own = next;
      this.#next = undefined;
      this.#generation++;
    }
  }

  #ended(nowMs: number): readonly EndedAuthority[] {
    return this.#records
      .all("rotation")
      .flatMap(([, { retired, atMs }]) => (retired === undefined ? [] : [{ certificate: retired, endedAtMs: atMs }]))
      .filter(({ endedAtMs }) => endedAtMs > nowMs - endedKeptMs)
      .toSorted((a, b) => a.endedAtMs - b.endedAtMs);
  }

  #successor(): Authority | undefined {
    const record = this.#records.get("successor", String(this.#generation + 1));
    if (record === undefined || record.certificate === this.#next?.certificate) return this.#next;
    const key = openKey(record.sealedKey, record.certificate, this.#own);
    this.#next = key === undefined ? undefined : { ...this.#own, certificate: record.certificate, key };
    return this.#next;
  }
}
