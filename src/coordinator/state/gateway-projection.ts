/**
 * The desired state of all gateways, kept current address by address.
 *
 * Only addresses that have changed are projected again, and entries that stay the same stay the same objects, so that
 * a comparison of two states finds the difference quickly (see gateway-change.ts).
 */

import { digestOfGateway } from "../../cluster/rpc/codec/gateway-digest.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import {
  acceptKey,
  changedGateway,
  compareText,
  type GatewayChange,
  type GatewayTables,
  gatewayChange,
  mappingKey,
  proofKey,
} from "../../core/node/gateway-change.ts";
import type { Accept, GatewayState, Mapping, ProofRequest } from "../../core/node/state.ts";
import type { AddressRemaps } from "../../core/remap/address-remaps.ts";
import { edgeOrders } from "../../core/remap/edges/edges.ts";
import type { ProjectionConfig } from "../../core/remap/projection.ts";
import { proofsMax } from "../../host/dataplane/gateway/gateway-check.ts";

/** Entries in one step of {@link GatewayProjection.load}. */
const loadedAtOnce = 500;

/** A gateway accepts more, so that there is always room for the proofs of new remaps. */
export const repeatedProofsMax = 128;

const noPart: GatewayTables = { mappings: [], accepts: [], proofs: [] };

export class GatewayProjection {
  readonly #addressRemaps: (address: IpAddress) => AddressRemaps | undefined;
  readonly #touched = new Set<IpAddress>();
  /** What each address contributes now. */
  readonly #parts = new Map<IpAddress, GatewayTables>();
  /** Number of repeated proofs in all parts. */
  #repeated = 0;
  /** Number of all proofs in all parts. A gateway refuses a state with more than {@link proofsMax}. */
  #proofs = 0;
  /** Addresses whose proofs wait for room, oldest first. */
  readonly #deferred = new Set<IpAddress>();
  /** Addresses whose repeated proofs wait for room, oldest first. */
  readonly #unrepeated = new Set<IpAddress>();
  #state: GatewayState;

  constructor(config: ProjectionConfig, addressRemaps: (address: IpAddress) => AddressRemaps | undefined) {
    this.#addressRemaps = addressRemaps;
    this.#state = { ...config, ...noPart };
  }

  /** The address, or one of its remaps, has changed. */
  touch(address: IpAddress): void {
    this.#touched.add(address);
  }

  /** The present state; the same object as before if nothing has changed. */
  state(): GatewayState {
    if (this.#touched.size === 0) return this.#state;
    const changeOf = (address: IpAddress): GatewayChange =>
      gatewayChange(this.#parts.get(address) ?? noPart, this.#project(address));
    const changes = [...this.#touched].map(changeOf);
    for (const address of [...this.#deferred])
      if (this.#proofs < proofsMax && !this.#touched.has(address)) changes.push(changeOf(address));
    this.#touched.clear();
    this.#change(merged(changes));
    for (const address of this.#unrepeated) {
      if (this.#repeated >= repeatedProofsMax) break;
      this.#change(changeOf(address));
      if (this.#unrepeated.has(address)) break;
    }
    return this.#state;
  }

  /** Projects what was touched, in short steps. For the many addresses of a takeover. */
  *load(): Generator<void, void> {
    const rows: GatewayTables[] = [];
    for (const address of this.#touched) {
      rows.push(this.#project(address));
      if (rows.length % loadedAtOnce === 0) yield;
    }
    this.#touched.clear();
    const accepts = rows.flatMap((row) => row.accepts).sort((a, b) => compareText(acceptKey(a), acceptKey(b)));
    const proofs = rows.flatMap((row) => row.proofs).sort((a, b) => compareText(proofKey(a), proofKey(b)));
    const mappings = yield* sorted(rows.flatMap((row) => row.mappings));
    for (let at = 0; at < mappings.length; at += loadedAtOnce) {
      const set = mappings.slice(at, at + loadedAtOnce);
      this.#change({ mappings: { gone: [], set }, accepts: noChange, proofs: noChange });
      yield;
    }
    this.#change({ mappings: noChange, accepts: { gone: [], set: accepts }, proofs: { gone: [], set: proofs } });
  }

  #change(change: GatewayChange): GatewayState {
    const before = this.#state;
    this.#state = changedGateway(before, change);
    digestOfGateway(this.#state, before, change);
    return this.#state;
  }

  #project(address: IpAddress): GatewayTables {
    const before = this.#parts.get(address) ?? noPart;
    this.#repeated -= repeatedIn(before);
    this.#proofs -= before.proofs.length;
    this.#deferred.delete(address);
    this.#unrepeated.delete(address);
    const addressRemaps = this.#addressRemaps(address);
    if (addressRemaps === undefined) {
      this.#parts.delete(address);
      return noPart;
    }
    const all = edgeOrders(addressRemaps).gateways;
    const { proofs } = all;
    const hasRoom = this.#repeated + repeatedIn(all) <= repeatedProofsMax;
    if (!hasRoom) this.#unrepeated.add(address);
    const wanted = hasRoom ? proofs : proofs.filter(({ repeat }) => repeat !== true);
    const fits = this.#proofs + wanted.length <= proofsMax;
    if (!fits) this.#deferred.add(address);
    const part = { ...all, proofs: fits ? wanted : [] };
    this.#proofs += part.proofs.length;
    this.#repeated += repeatedIn(part);
    this.#parts.set(address, part);
    return part;
  }
}

function repeatedIn({ proofs }: GatewayTables): number {
  return proofs.filter(({ repeat }) => repeat === true).length;
}

const noChange = { gone: [], set: [] } as const;

function merged(all: readonly GatewayChange[]): GatewayChange {
  return {
    mappings: {
      gone: all.flatMap((change): readonly Mapping[] => change.mappings.gone),
      set: all.flatMap((change): readonly Mapping[] => change.mappings.set),
    },
    accepts: {
      gone: all.flatMap((change): readonly Accept[] => change.accepts.gone),
      set: all.flatMap((change): readonly Accept[] => change.accepts.set),
    },
    proofs: {
      gone: all.flatMap((change): readonly ProofRequest[] => change.proofs.gone),
      set: all.flatMap((change): readonly ProofRequest[] => change.proofs.set),
    },
  };
}

/** Sorts in runs and merges them, because one sort of a long table would hold the event loop. */
function* sorted(mappings: readonly Mapping[]): Generator<void, readonly Mapping[]> {
  let runs: (readonly Mapping[])[] = [];
  for (let at = 0; at < mappings.length; at += loadedAtOnce) {
    const run = mappings.slice(at, at + loadedAtOnce);
    runs.push(run.sort((a, b) => compareText(mappingKey(a), mappingKey(b))));
    yield;
  }
  while (runs.length > 1) {
    const longer: (readonly Mapping[])[] = [];
    for (let at = 0; at < runs.length; at += 2) longer.push(yield* mergedRuns(runs[at] ?? [], runs[at + 1] ?? []));
    runs = longer;
  }
  return runs[0] ?? [];
}

function* mergedRuns(left: readonly Mapping[], right: readonly Mapping[]): Generator<void, readonly Mapping[]> {
  const all: Mapping[] = [];
  for (let i = 0, j = 0; i < left.length || j < right.length;) {
    const a = left[i];
    const b = right[j];
    if (b === undefined || (a !== undefined && mappingKey(a) <= mappingKey(b))) {
      all.push(a as Mapping);
      i++;
    } else {
      all.push(b);
      j++;
    }
    if (all.length % loadedAtOnce === 0) yield;
  }
  return all;
}
