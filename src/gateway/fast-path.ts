/** Remembers what the table of the fast path holds, renders its changes, and says why packets take the normal path. */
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
  gatewayFastTableName,
  removeFastTable,
  renderFastChange,
  renderFastTable,
} from "../host/dataplane/gateway/fast-table.ts";
import type { GatewayTable } from "../host/dataplane/gateway/gateway-ruleset.ts";
import { NetlinkSocket, netlinkFamily } from "../host/kernel/netlink/netlink.ts";
import { readCounters } from "../host/kernel/nftables/nft-objects.ts";
import type { Logger } from "../runtime/log.ts";
import type { FastPathHostWatch } from "./fast-path-host.ts";

/** Commands for a transaction. Call `done` when the kernel has executed them. */
export interface FastPathStep {
  readonly text: string;
  done(): void;
}

type Run = (step: FastPathStep) => { readonly ok: true } | { readonly ok: false; readonly message: string };
type Packets = Readonly<Record<keyof typeof fastCounters, number>>;

/** Time until a table that the kernel has refused is tried again, unless the host changes earlier. */
const retryMs = 60_000;
const everywhere = (obstacle: Obstacle): FastPathHost => ({ 4: obstacle, 6: obstacle });
const off = everywhere({ kind: "off" });

export class FastPath {
  readonly #watch: Pick<FastPathHostWatch, "current"> | undefined;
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
  constructor(watch: Pick<FastPathHostWatch, "current"> | undefined, log: Logger) {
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
    const counters = readCounters(netlink, gatewayFastTableName);
    const sum = (direction: keyof Packets): number =>
      this.#earlier[direction] + Number(counters.get(fastCounters[direction])?.packets ?? 0n);
    return { in: sum("in"), out: sum("out") };
  }

  /** For the transaction that changes the main table. It does not read the host, because a flip waits for it. */
  change(main: GatewayTable): FastPathStep {
    const plan = this.#written && this.#planned && this.#plan(this.#planned.host, main);
    return (plan && this.#difference({ plan, main })) ?? this.removal();
  }

  removal(): FastPathStep {
    return this.#replacement(undefined);
  }

  /** Brings the table in step with the host. `main` is the table that the kernel has. */
  keep(main: GatewayTable, nowMs: number, run: Run): void {
    const found = this.#watch?.current(nowMs) ?? off;
    const refusal = this.#refusal;
    const plan = this.#plan(refusal?.of === found && nowMs < refusal.untilMs ? refusal.instead : found, main);
    if (plan === undefined) return;
    const wanted = plan.chains.length === 0 ? undefined : { plan, main };
    if (wanted?.plan !== this.#written?.plan) {
      const difference = wanted && this.#difference(wanted);
      const outcome = difference && run(difference).ok ? ({ ok: true } as const) : run(this.#replacement(wanted));
      if (!outcome.ok) {
        const instead = everywhere({ kind: "refused", detail: outcome.message });
        this.#refusal = { of: found, instead, untilMs: nowMs + retryMs };
        run(this.removal());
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

  /** Undefined if the table must be written as a whole. */
  #difference(next: FastTable): FastPathStep | undefined {
    if (this.#written === undefined || !canChange(this.#written.plan, next.plan)) return undefined;
    return {
      text: renderFastChange(this.#written, next),
      done: () => {
        this.#written = next;
      },
    };
  }

  #replacement(next: FastTable | undefined): FastPathStep {
    const removal = this.#written === undefined ? "" : removeFastTable;
    const text = next === undefined ? removal : renderFastTable(next);
    const counted = this.packets();
    return {
      text,
      done: () => {
        this.#earlier = counted;
        this.#written = next;
      },
    };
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
