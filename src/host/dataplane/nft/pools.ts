/**
 * Decides which addresses share their sets. A *pool* has one set of each of several kinds, and every key in them begins with the
 * address.
 *
 * nftables can't delete elements by a part of their key. So an address leaves its elements behind, where no rule reaches them, and
 * never joins the same pool again. The sets are deleted with the pool's last member.
 */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type PoolKind, poolKinds, suffixOf } from "./names.ts";

/** An address, or one of its links, that needs the sets of a pool. */
export interface Member {
  readonly kind: PoolKind;
  /** The address that the packets have at this host. */
  readonly own: IpAddress;
  /** The first field of the member's keys, if it is not `own`. */
  readonly key?: IpAddress;
  /** The link's id, or the generation whose answers are counted; 0 for the address itself. */
  readonly id: number;
  /** The host at the link's other end. Each has its own pools, so that a flood of its flows fills no set of another. */
  readonly peer?: string;
}

export interface Pool {
  /** Part of the names of its sets. */
  readonly number: number;
  readonly kind: PoolKind;
  readonly family: AddressFamily;
  /** The {@link Member.id} of each address. */
  readonly members: ReadonlyMap<IpAddress, number>;
  /** Absent if an earlier process has created the pool. Its former members are then unknown, so it takes no new ones. */
  readonly open?: { readonly peer: string | undefined; readonly joined: ReadonlySet<IpAddress> };
}

/** Where the elements of one address or link are. */
export interface Place {
  readonly set: string;
  /** The first field of their keys. */
  readonly own: IpAddress;
}

/** Bounds what former members leave behind. */
const joinedMax = 4_096;

export function pooledName(kind: string, { number }: Pick<Pool, "number">): string {
  return `${kind}_p${number}`;
}

const poolKindsOf: ReadonlyMap<string, readonly { readonly kind: PoolKind }[]> = Map.groupBy(
  Object.entries(poolKinds).flatMap(([kind, { sets }]) => sets.map(({ name }) => ({ name, kind: kind as PoolKind }))),
  ({ name }) => name,
);

const firstFieldOf = ({ key, own }: Member): IpAddress => key ?? own;
const keyOf = ({ kind, own, id }: Member): string => `${kind} ${suffixOf(kind, own, id)}`;

export class Pools {
  readonly all: readonly Pool[];
  readonly #byMember = new Map<string, { readonly pool: Pool; readonly own: IpAddress }>();
  readonly #lastNumber: number;

  constructor(all: readonly Pool[] = [], lastNumber = 0) {
    this.all = all;
    this.#lastNumber = Math.max(lastNumber, ...all.map(({ number }) => number));
    for (const pool of all)
      for (const [own, id] of pool.members) this.#byMember.set(keyOf({ kind: pool.kind, own, id }), { pool, own });
  }

  poolOf(member: Member): Pool | undefined {
    const found = this.#byMember.get(keyOf(member));
    return found?.own === firstFieldOf(member) ? found.pool : undefined;
  }

  /** `name`: of names.ts, such as `follow_7`. It stands for the elements of one address or link. */
  placeOf(name: string): Place | undefined {
    for (let at = name.indexOf("_"); at >= 0; at = name.indexOf("_", at + 1))
      for (const { kind } of poolKindsOf.get(name.slice(0, at)) ?? []) {
        const found = this.#byMember.get(`${kind} ${name.slice(at + 1)}`);
        if (found !== undefined) return { set: pooledName(name.slice(0, at), found.pool), own: found.own };
      }
    return undefined;
  }

  /** The pools with exactly these members. Those that have a pool keep it. */
  with(members: readonly Member[]): Pools {
    const drafts = new Map(this.all.map((pool) => [pool.number, draftOf(pool)]));
    let lastNumber = this.#lastNumber;
    for (const member of members) {
      const { kind, id, peer } = member;
      const own = firstFieldOf(member);
      let draft =
        drafts.get(this.poolOf(member)?.number ?? 0) ?? [...drafts.values()].find((one) => admits(one, member));
      if (draft === undefined) {
        draft = draftOf({ number: ++lastNumber, kind, family: familyOf(own), open: { peer, joined: new Set() } });
        drafts.set(draft.number, draft);
      }
      draft.members.set(own, id);
      draft.open?.joined.add(own);
    }
    return new Pools(
      [...drafts.values()].filter((draft) => draft.members.size > 0),
      lastNumber,
    );
  }
}

interface Draft extends Pool {
  readonly members: Map<IpAddress, number>;
  readonly open?: { readonly peer: string | undefined; readonly joined: Set<IpAddress> };
}

function draftOf({ open, ...pool }: Omit<Pool, "members">): Draft {
  return { ...pool, members: new Map(), ...(open && { open: { ...open, joined: new Set(open.joined) } }) };
}

function admits({ kind, family, open }: Pool, member: Member): boolean {
  if (kind !== member.kind || family !== familyOf(member.own) || open === undefined) return false;
  return open.peer === member.peer && open.joined.size < joinedMax && !open.joined.has(firstFieldOf(member));
}
