/** Has an agent ask its LAN whether an address is free, before the address is added. */
import type { BatonError } from "../../core/api/error.ts";
import { logCommand } from "../../core/api/log-command.ts";
import { type Result, reject } from "../../core/api/result.ts";
import { claimAt } from "../../core/failover/claim-reports.ts";
import type { AddressRecord } from "../../core/inventory/inventory.ts";
import { questionsMin } from "../../core/node/claim.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { WatchedNodes } from "../failovers/watched-nodes.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { addressesOf } from "../state/host-index.ts";

export interface InquiryParts {
  readonly cluster: ClusterState;
  readonly nodes: Pick<WatchedNodes, "inquire">;
  readonly clock: Clock;
  /** Aborts when the leadership ends. */
  readonly signal: AbortSignal;
}

const lookMs = 25;
/** An instance from which the address has just been removed may still answer. */
const patienceMs = 1_000;
const deadlineMs = 10_000;
/** The agent asks for its addresses one after the other, so each that waits extends the deadline. */
const perAddressMs = 1_000;

/** Calls `add` while the agent still asks, so that the agent need not ask again. Throws the abort reason. */
export async function ifFree<T>(
  parts: InquiryParts,
  record: AddressRecord,
  add: () => Promise<Result<T>>,
): Promise<Result<T>> {
  const { address, instance, private: hostAddress } = record;
  const hello = parts.cluster.world.agents.get(instance)?.hello;
  if (!hello?.features?.includes("claims") || addressesOf(hello).includes(address)) return await add();
  using _inquiry = parts.nodes.inquire(instance, { address, hostAddress });
  const refusal = await refusalOf(parts, record);
  return refusal === undefined ? await add() : reject(refusal);
}

async function refusalOf(
  { cluster, clock, signal }: InquiryParts,
  { address, instance }: AddressRecord,
): Promise<BatonError | undefined> {
  const startMs = clock.monotonicMs();
  let limitMs = deadlineMs;
  for (let waitedMs = 0; waitedMs < limitMs; waitedMs = clock.monotonicMs() - startMs) {
    const claims = cluster.world.agents.get(instance)?.status.claims ?? [];
    const waiting = claims.filter((one) => !one.holds && !one.cutOff && one.rival === undefined);
    limitMs = Math.max(limitMs, deadlineMs + perAddressMs * (waiting.length - 1));
    const { unanswered = 0, rival } = claimAt(instance, address, cluster.world) ?? {};
    if (unanswered >= questionsMin) return undefined;
    if (rival !== undefined && unanswered === 0 && waitedMs >= patienceMs) {
      const found = `${address} is in use: the host ${rival} answers for it on the LAN of ${instance}`;
      return { code: "ADDRESS_BUSY", message: `${found}. Choose an unused address, or remove it from that host` };
    }
    await clock.sleep(lookMs, signal);
  }
  const message = `${instance} could not ask its LAN whether ${address} is free: check its cable, and read its agent's log with  ${logCommand("agent")}`;
  return { code: "NODE_TIMEOUT", message };
}
