/** Remembers what the table of the fast path holds, changes it, and says why packets take the normal path. */
import { isDeepStrictEqual } from "node:util";
import {
  type FastPathHost,
  type FastPathPlan,
  fastCounters,
  type Obstacle,
  obstacleTexts,
  planFastPath,
} from "../host/dataplane/gateway/fast-path.ts";
import {
  canChange,
  type FastTable,
  fastChange,
  gatewayFastTableName,
  renderFastTable,
} from "../host/dataplane/gateway/fast-table.ts";
import type { GatewayTable } from "../host/dataplane/gateway/gateway-ruleset.ts";
import { padded } from "../host/dataplane/nft/saved-copies.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { readCounters } from "../host/kernel/nftables/nft-objects.ts";
import type { OwnedTables } from "../host/kernel/nftables/owned-tables.ts";
import type { Logger } from "../runtime/log.ts";
import type { FastPathHostWatch } from "./fast-path-host.ts";

type Tables = Pick<OwnedTables, "replace" | "changeMaps">;
type Packets = Readonly<Record<keyof typeof fastCounters, number>>;

/** Time until a table that the kernel has refused is tried again, unless the host changes earlier. */
const retryMs = 60_000;
const everywhere = (obstacle: Obstacle): FastPathHost => ({ 4: obstacle, 6: obstacle });
const off = everywhere({ kind: "off" });

export class FastPath {
  readonly #watch: Pick<FastPathHostWatch, "current"> | undefined;
  readonly #tables: Tables;
  readonly #log: Logger;
  /** Undefined if the kernel has no such table. */
  #written: FastTable | undefined;
  /** The last plan, and what it was made from. The main table's rules contain all that a plan needs of a state. */
  #planned: { readonly host: FastPathHost; readonly rules: string; readonly plan: FastPathPlan } | undefined;
  #refusal: { readonly of: FastPathHost; readonly instead: FastPathHost; readonly untilMs: number } | undefined;
  #obstacles: FastPathPlan["obstacles"] = new Map();
  /** Packets that earlier tables of this process have counted. */
  #earlier: Packets = { in: 0, out: 0 };

  /** @param watch undefined if the configuration turns the fast path off */
  constructor(watch: Pick<FastPathHostWatch, "current"> | undefined, tables: Tables, log: Logger) {
    this.#tables = tables;
    this.#watch = watch;
    this.#log = log;
  }

  /** Empty while the gateway has no state. */
  get obstacles(): FastPathPlan["obstacles"] {
    return this.#obstacles;
  }

  /** Packets since this process has started. */
  packets(): Packets {
    if (this.#written === undefined) return this.#earlier;
    using netlink = new NetlinkSocket(netlinkFamily.netfilter);
    const counters = readCounters(netlink, padded(gatewayFastTableName));
    const sum = (direction: keyof Packets): number =>
      this.#earlier[direction] + Number(counters.get(fastCounters[direction])?.packets ?? 0n);
    return { in: sum("in"), out: sum("out") };
  }

  /**
   * Changes the table together with the main table, and returns the result of `writeMain`. It does not read the host,
   * because a flip waits for it.
   */
  change(main: GatewayTable, writeMain: () => boolean): boolean {
    const plan = this.#written && this.#planned && this.#plan(this.#planned.host, main);
    const complete = plan && this.#beginChange({ plan, main });
    if (complete === undefined) this.remove();
    const isWritten = writeMain();
    if (!isWritten || complete?.() === false) this.remove();
    else if (complete === undefined && plan?.chains.length) this.#replace({ plan, main });
    return isWritten;
  }

  /** @throws Error if the kernel refuses. The table ends with the process then. */
  remove(): void {
    const refusal = this.#written && this.#replace(undefined);
    if (refusal !== undefined) throw new Error(`could not remove the fast path: ${refusal}`);
  }

  /** Brings the table in step with the host. `main` is the table that the kernel has. */
  keep(main: GatewayTable, nowMs: number): void {
    const found = this.#watch?.current(nowMs) ?? off;
    const refusal = this.#refusal;
    const plan = this.#plan(refusal?.of === found && nowMs < refusal.untilMs ? refusal.instead : found, main);
    if (plan === undefined) return;
    const wanted = plan.chains.length === 0 ? undefined : { plan, main };
    if (wanted?.plan !== this.#written?.plan) {
      const detail = wanted && this.#beginChange(wanted)?.() ? undefined : this.#replace(wanted);
      if (detail !== undefined) {
        const instead = everywhere({ kind: "refused", detail });
        this.#refusal = { of: found, instead, untilMs: nowMs + retryMs };
        this.remove();
        return;
      }
    }
    this.#report(plan.obstacles);
  }

  #plan(host: FastPathHost, { rules, network }: GatewayTable): FastPathPlan | undefined {
    if (network === undefined) return undefined;
    if (this.#planned?.host !== host || this.#planned.rules !== rules)
      this.#planned = { host, rules, plan: planFastPath(host, network) };
    return this.#planned.plan;
  }

  /**
   * Deletes the old translations, and returns the function that adds the new ones. Their packets take the normal way
   * meanwhile, so the two tables never translate differently. Undefined if the table must be written as a whole.
   */
  #beginChange(next: FastTable): (() => boolean) | undefined {
    if (this.#written === undefined || !canChange(this.#written.plan, next.plan)) return undefined;
    const { deleted, added } = fastChange(this.#written, next);
    if (this.#tables.changeMaps(gatewayFastTableName, "delete", deleted) !== undefined) return undefined;
    return () => {
      this.#written = next;
      return this.#tables.changeMaps(gatewayFastTableName, "add", added) === undefined;
    };
  }

  /** Returns why the kernel has refused the table. */
  #replace(next: FastTable | undefined): string | undefined {
    const counted = this.packets();
    const refusal = this.#tables.replace(next === undefined ? "" : renderFastTable(next));
    if (refusal === undefined) {
      this.#earlier = counted;
      this.#written = next;
    }
    return refusal;
  }

  #report(obstacles: FastPathPlan["obstacles"]): void {
    for (const [family, obstacle] of obstacles) {
      if (this.#obstacles.has(family) && isDeepStrictEqual(this.#obstacles.get(family), obstacle)) continue;
      if (obstacle === undefined) this.#log.info(`IPv${family} packets take the fast path`);
      else {
        const detail = obstacle.detail === undefined ? "" : ` (${obstacle.detail})`;
        this.#log.info(`IPv${family} packets take the normal way: ${obstacleTexts[obstacle.kind]}${detail}`);
      }
    }
    this.#obstacles = obstacles;
  }
}
