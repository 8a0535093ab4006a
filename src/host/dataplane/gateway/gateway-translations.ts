/**
 * What differs between the translation tables of two states of a gateway.
 *
 * Costs one pass over references and time in the length of the difference (see gateway-change.ts), so a flip takes the
 * same time with ten addresses and with sixty thousand.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { gatewayChange } from "../../../core/node/gateway-change.ts";
import type { Accept, GatewayState, Mapping } from "../../../core/node/state.ts";

export interface Translations {
  readonly state: Pick<GatewayState, "mappings" | "accepts">;
  /** Retiring Accepts that the gateway has removed by itself. */
  readonly removed: ReadonlySet<IpAddress>;
}

/** First everything in `deleted` goes, then everything in `added` comes. */
export interface MapChange {
  readonly deleted: readonly IpAddress[];
  readonly added: readonly (readonly [IpAddress, IpAddress])[];
}

export interface TranslationChange {
  readonly toPrivate: MapChange;
  readonly toPublic: MapChange;
}

export function translationChange(before: Translations, after: Translations): TranslationChange {
  const { mappings, accepts } = gatewayChange({ ...before.state, proofs: [] }, { ...after.state, proofs: [] });
  const gone = byAddress(mappings.gone);
  const set = byAddress(mappings.set);
  const changed = new Set([...gone.keys(), ...set.keys()]);
  const toPrivate: { deleted: IpAddress[]; added: [IpAddress, IpAddress][] } = { deleted: [], added: [] };
  for (const address of changed) {
    const old = gone.get(address)?.private;
    const fresh = set.get(address)?.private;
    if (old === fresh) continue;
    if (old !== undefined) toPrivate.deleted.push(address);
    if (fresh !== undefined) toPrivate.added.push([address, fresh]);
  }
  const retired = new Set([...before.removed, ...after.removed]);
  const touched: readonly Pick<Accept, "address" | "private">[] = [
    ...mappings.gone,
    ...mappings.set,
    ...accepts.gone,
    ...accepts.set,
    ...after.state.accepts.filter((accept) => retired.has(accept.private)),
  ];
  const mappedTo = (address: IpAddress, own: ReadonlyMap<IpAddress, Mapping>): IpAddress | undefined =>
    changed.has(address)
      ? own.get(address)?.private
      : after.state.mappings.find((mapping) => mapping.address === address)?.private;
  return { toPrivate, toPublic: publicChange(before, after, touched, [gone, set], mappedTo) };
}

function publicChange(
  before: Translations,
  after: Translations,
  touched: readonly Pick<Accept, "address" | "private">[],
  [gone, set]: readonly [ReadonlyMap<IpAddress, Mapping>, ReadonlyMap<IpAddress, Mapping>],
  mappedTo: (address: IpAddress, own: ReadonlyMap<IpAddress, Mapping>) => IpAddress | undefined,
): MapChange {
  const pairs = new Map(touched.map((entry) => [`${entry.address} ${entry.private}`, entry]));
  const deleted: IpAddress[] = [];
  const added: [IpAddress, IpAddress][] = [];
  for (const { address, private: own } of pairs.values()) {
    const was = accepted(before, address, own) || mappedTo(address, gone) === own;
    const is = accepted(after, address, own) || mappedTo(address, set) === own;
    if (was && !is) deleted.push(own);
    if (is && !was) added.push([own, address]);
  }
  return { deleted, added };
}

function byAddress(mappings: readonly Mapping[]): ReadonlyMap<IpAddress, Mapping> {
  return new Map(mappings.map((mapping) => [mapping.address, mapping]));
}

function accepted({ state, removed }: Translations, address: IpAddress, own: IpAddress): boolean {
  return state.accepts.some(
    (accept) => accept.address === address && accept.private === own && !(accept.retiring && removed.has(own)),
  );
}
