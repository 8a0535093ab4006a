/**
 * The leader's handlers for requests about remaps: create, preview, get, list, abort, cut, release, and change the
 * deadline.
 *
 * Remaps of different addresses are stored together. Each reserves its private address and its links as soon as it is planned.
 */

import { isDeepStrictEqual } from "node:util";
import type { DetailedError } from "../../core/api/error.ts";
import { parallelMax } from "../../core/api/evacuation.ts";
import { type OptionName, policyFrom, type RemapPolicy } from "../../core/api/policy.ts";
import type { Remap } from "../../core/api/remap.ts";
import type { Page, RemapQuery } from "../../core/api/requests.ts";
import { accept, type Failure, type Result, refuse, reject } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { areSamePorts } from "../../core/flow/port.ts";
import type { Inventory } from "../../core/inventory/inventory.ts";
import { companionsOf } from "../../core/inventory/settings.ts";
import { withOwnChecks } from "../../core/remap/checks.ts";
import { withReturnPathOf } from "../../core/remap/direct-routing.ts";
import { relayLinkOf } from "../../core/remap/entry.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import { type Plan, planRemap, type RemapRequest, startRemap } from "../../core/remap/plan.ts";
import type { RemapState } from "../../core/remap/record.ts";
import { takeUp } from "../../core/remap/record.ts";
import { remapOf } from "../../core/remap/view.ts";
import type { Audit, AuditEntry, Dependencies } from "../dependencies.ts";
import { historyToken } from "../events/remap-history.ts";
import type { NewRemap, Reconciler, RemapCommand } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { companionRequests, withCompanions } from "./companions.ts";
import type { SerialQueue } from "./serial-queue.ts";

/** Maximum number of remaps in a list. The newest are kept. */
const listedMax = 1_000;

export class RemapRequests {
  readonly #cluster: ClusterState;
  readonly #reconciler: Reconciler;
  readonly #dependencies: Dependencies;
  readonly #turns: SerialQueue;

  constructor(cluster: ClusterState, reconciler: Reconciler, dependencies: Dependencies, turns: SerialQueue) {
    this.#cluster = cluster;
    this.#reconciler = reconciler;
    this.#dependencies = dependencies;
    this.#turns = turns;
  }

  /** `source`: the request is refused if another instance holds the address. */
  async create(request: RemapRequest, source?: string): Promise<Result<Remap>> {
    const created = await this.createAll([request], source);
    return created.ok ? accept(created.value[0] as Remap) : refuse(created.error.code, created.error.message);
  }

  /**
   * Starts all remaps or none, and those of the other addresses of their groups. Each request is for another address. The
   * detail `address` names one that is refused.
   */
  createAll(requests: readonly RemapRequest[], source?: string): Promise<Result<readonly Remap[]>> {
    const { inventory } = this.#cluster;
    const subjects = requests.flatMap(({ address, idempotencyKey: key }) => [
      key,
      address,
      ...companionsOf(inventory, address),
    ]);
    const create = async (): Promise<Result<readonly Remap[]>> => {
      const remaps: Remap[] = [];
      const fresh: NewRemap[] = [];
      // Each plan sees the reservations of those before it.
      const reserved: Disposable[] = [];
      try {
        const companions = requests.every((request) => this.#repeated(request) !== undefined)
          ? []
          : this.companionsOf(requests);
        for (const request of [...requests, ...companions]) {
          const isAsked = requests.includes(request);
          const found = this.#repeated(request) ?? this.#newRemap(request, isAsked ? source : undefined);
          if (!found.ok) return refusalOf(request, found.error, isAsked);
          const { value } = found;
          if (isAsked) remaps.push("record" in value ? remapOf(takeUp(value.record, false)) : value);
          if (!("record" in value)) continue;
          fresh.push(value);
          reserved.push(this.#cluster.reserve(value.record));
        }
        const begun = await this.#reconciler.begin(withCompanions(fresh, inventory));
        return begun.ok ? accept(remaps.map((remap) => this.#current(remap))) : begun;
      } finally {
        for (const reservation of reserved) reservation[Symbol.dispose]();
      }
    };
    // The store flushes each write, so the records of a whole batch are written concurrently.
    return this.#turns.takeFor(subjects, create, parallelMax);
  }

  /** The requests for the other addresses of these requests' groups. */
  companionsOf(requests: readonly RemapRequest[]): readonly RemapRequest[] {
    return companionRequests(requests, this.#cluster);
  }

  #current(remap: Remap): Remap {
    const state = this.#cluster.remaps.get(remap.id);
    return state === undefined ? remap : remapOf(state);
  }

  /** The answer to a request that repeats an earlier one; undefined if it is new. */
  #repeated(request: RemapRequest): Result<Remap> | undefined {
    const earlier = this.#cluster.remapByKey(request.idempotencyKey);
    if (earlier !== undefined) return sameRequest(earlier, request);
    const same = this.underWay(request);
    return same && accept(same);
  }

  #newRemap(request: RemapRequest, source: string | undefined): Result<NewRemap> {
    const { draft, refusals } = this.plan(request);
    if (draft === undefined)
      return reject(refusals[0] ?? { code: "INTERNAL", message: "the plan has neither a draft nor a refusal" });
    if (source !== undefined && draft.source !== source)
      return refuse("ADDRESS_BUSY", `${request.address} has moved from ${source} to ${draft.source}`);
    const record = startRemap(draft, this.#dependencies.newId(), this.#dependencies.clock.nowMs());
    const { address, target, policy, failover } = record;
    const more = {
      ...(policy.ports && { ports: policy.ports.join() }),
      ...(failover && { failover: failover.reason }),
    };
    const entry = { address, target, ...more };
    return accept({ record, audit: auditOf("remap-create", request.requestedBy, record.id, entry) });
  }

  /**
   * The open remap that has moved the address to this target with these options. Whoever repeats a command, because its
   * answer was lost, gets the remap that the first one started. Before the flip a repeat is refused with that remap's id
   * instead, as version 0.1.0 promises.
   */
  underWay({ address, target, policy }: Pick<RemapRequest, "address" | "target" | "policy">): Remap | undefined {
    const addressRemaps = this.#cluster.addressRemaps(address);
    const newest = addressRemaps?.pending === undefined ? addressRemaps?.flipped[0] : undefined;
    if (newest === undefined || newest.record.target !== target || hasEnded(newest.record)) return undefined;
    const endsRelay = relayLinkOf(newest.record) !== undefined && policy.steer === undefined;
    const wantsRelay = policy.steer === "source" && newest.record.policy.steer === undefined;
    const { inventory, world } = this.#cluster;
    const wanted = withReturnPathOf(newest.record, withOwnChecks(policy, address, inventory), world);
    return endsRelay || wantsRelay || !haveSameOptions(newest.record.policy, wanted) ? undefined : remapOf(newest);
  }

  plan(request: RemapRequest): Plan {
    const { inventory, world, config, recentLinks } = this.#cluster;
    const input = { inventory, holdings: this.#cluster, world, fabric: config.fabric, recentLinks };
    const { draft, ...plan } = planRemap({ ...request, policy: policyOf(request, inventory) }, input);
    const owners = draft?.owners.map(({ owner }) => owner) ?? [];
    const heldBack = this.#heldBack(
      [request.target, plan.source, draft?.relay?.instance ?? plan.source, ...owners],
      plan.source === "",
    );
    const { targetPrivate } = plan;
    const claim = targetPrivate && this.#cluster.claims.fault(request.target, targetPrivate);
    const floating =
      plan.source === "" ? this.#cluster.floating.refusal(request.address, "UNKNOWN_ADDRESS") : undefined;
    const first = floating ?? heldBack ?? claim;
    if (first !== undefined) return { ...plan, refusals: [first, ...plan.refusals] };
    return { ...plan, ...(draft && { draft }) };
  }

  /**
   * Refuses a remap that needs a held-back node: any gateway, or an agent that takes part. If the address is unknown
   * (`any`), every held-back node counts, because a lost store is then the likely cause.
   */
  #heldBack(agents: readonly string[], any: boolean): DetailedError | undefined {
    const nodes = this.#cluster.unexplained();
    const inTheWay = nodes.filter(({ name, kind }) => any || kind === "gateway" || agents.includes(name));
    const [first, ...others] = inTheWay;
    if (first === undefined) return undefined;
    const more = others.length === 0 ? "" : ` (and ${others.length} more)`;
    return {
      code: "NODE_HELD_BACK",
      message: `${first.name}${more} is held back: ${first.unexplained}`,
      cause: first.heldBackCause,
    };
  }

  get(id: string): Result<Remap> {
    const state = this.#cluster.remaps.get(id);
    return state === undefined ? reject(unknown(id)) : accept(remapOf(state));
  }

  list(address: IpAddress | undefined, openOnly: boolean): readonly Remap[] {
    const known = address === undefined ? [...this.#cluster.remaps.values()] : [...this.#cluster.rememberedOf(address)];
    const chosen = openOnly ? known.filter(({ record }) => !hasEnded(record)) : known;
    chosen.sort((a, b) => (b.record.phaseAtMs.preparing ?? 0) - (a.record.phaseAtMs.preparing ?? 0));
    return chosen.slice(0, listedMax).map(remapOf);
  }

  /** Newest first. After the last page that the leader knows follow those of {@link remapHistory}. */
  page({ address, openOnly, pageSize, pageToken }: RemapQuery): Page<Remap> {
    if (pageSize === 0) return { items: this.list(address, openOnly), nextPageToken: "" };
    const known = address === undefined ? [...this.#cluster.remaps.values()] : this.#cluster.rememberedOf(address);
    const wanted = known
      .filter(({ record }) => !openOnly || !hasEnded(record))
      .map((state) => ({ state, token: tokenOf(state) }))
      .filter(({ token }) => pageToken === "" || token < pageToken)
      .sort((a, b) => (a.token < b.token ? 1 : -1));
    const page = wanted.slice(0, pageSize);
    const last = openOnly ? "" : historyToken(undefined);
    const nextPageToken = page.length < wanted.length ? (page.at(-1)?.token ?? "") : last;
    return { items: page.map(({ state }) => remapOf(state)), nextPageToken };
  }

  /** A new share applies to the whole group. */
  async command(id: string, event: RemapCommand, by: string): Promise<Result<Remap>> {
    const give = (to: string) =>
      this.#reconciler.command(to, event, auditOf(`remap-${event.kind}`, by, to, detailsOf(event)));
    const answer = await give(id);
    if (!answer.ok) return answer;
    const { state, back } = answer.value;
    if (back) return await this.#moveBack(state, by, event.kind === "abort" && event.cut === true);
    if (event.kind === "share") await Promise.all((state.record.companions ?? []).map(give));
    return accept(remapOf(this.#cluster.remaps.get(id) ?? state));
  }

  /**
   * A remap past its flip is not undone. Instead, a new remap moves the address back. A repeated request returns the
   * same new remap. Without `cut` it follows the target's connections, so it is refused while the target's agent is
   * offline: breaking connections takes an explicit request. It never takes an instance offline.
   */
  async #moveBack({ record }: RemapState, by: string, cut: boolean): Promise<Result<Remap>> {
    const addressRemaps = this.#cluster
      .rememberedOf(record.address)
      .filter((state) => state.record.generation > record.generation);
    const running = addressRemaps.find((state) => state.record.target === record.source && !hasEnded(state.record));
    if (running !== undefined && cut && running.record.policy.follow)
      return await this.command(running.record.id, { kind: "cut", by }, by);
    if (running !== undefined) return accept(remapOf(running));
    const tries = addressRemaps.filter((state) => state.record.idempotencyKey.startsWith(`back.${record.id}.`)).length;
    return await this.create({
      address: record.address,
      target: record.source,
      policy: policyBack(record.policy, cut),
      requestedBy: by,
      idempotencyKey: `back.${record.id}.${tries + 1}`,
    });
  }
}

/** Adds the address's settings. A failover has chosen its target by the checks, and an adopted move has happened already. */
function policyOf({ address, policy, failover, adopted }: RemapRequest, inventory: Inventory): RemapPolicy {
  if (failover === undefined) return adopted === undefined ? withOwnChecks(policy, address, inventory) : policy;
  const group = [address, ...companionsOf(inventory, address)];
  return group.some((one) => inventory.settings.get(one)?.onFailover === "cut") ? { ...policy, follow: false } : policy;
}

/** Options that say how the target takes over don't apply to the way back. */
function policyBack(policy: RemapPolicy, cut: boolean): RemapPolicy {
  const ended: readonly OptionName[] = [
    "deadlineMs",
    "checks",
    "skipChecks",
    "onFailure",
    "sharePercent",
    "rampMs",
    "closeIdleMs",
  ];
  const kept = policyFrom((name) => (ended.includes(name) || (cut && name === "cutOverMs") ? undefined : policy[name]));
  return { ...kept, follow: !cut, offlineSource: false };
}

function detailsOf(event: RemapCommand): AuditEntry {
  switch (event.kind) {
    case "deadline":
      return { deadlineMs: event.deadlineMs ?? null };
    case "share":
      return { percent: event.percent, rampMs: event.rampMs ?? null };
    case "cut-some":
      return { client: event.client ?? null, ports: event.ports?.join() ?? null };
    case "abort":
      return event.cut ? { connections: "cut" } : {};
    default:
      return {};
  }
}

function refusalOf({ address }: RemapRequest, { code, message, cause }: DetailedError, isAsked: boolean): Failure {
  const text = isAsked ? message : `${address} is in the same group, and can't move: ${message}`;
  return reject({ code, message: text, details: { address }, ...(cause && { cause }) });
}

/** Grows with the time at which the remap began. */
function tokenOf({ record }: RemapState): string {
  return `${String(record.phaseAtMs.preparing ?? 0).padStart(16, "0")}.${record.id}`;
}

/** Whether {@link RemapRequests.page} takes this token. */
export function isPageToken(token: string): boolean {
  return token === "" || /^\d{16}\./.test(token);
}

function auditOf(action: string, by: string, remap: string, more: AuditEntry): Audit {
  return { action, entry: { by, remap, ...more } };
}

function sameRequest(earlier: RemapState, request: RemapRequest): Result<Remap> {
  const { address, target, id, policy } = earlier.record;
  if (address === request.address && target === request.target && areSamePorts(policy.ports, request.policy.ports))
    return accept(remapOf(earlier));
  const message = `idempotency key ${request.idempotencyKey} was already used for remap ${id} of ${address} to ${target}: use a new key`;
  return reject({ code: "INVALID_ARGUMENT", message });
}

function unknown(id: string) {
  return {
    code: "UNKNOWN_REMAP",
    message: `there is no remap ${id}: run "baton remaps list" to see all remaps`,
  } as const;
}

/** Apart from the steering, which depends on the address's relay, and a share that a ramp changes. */
function haveSameOptions(left: RemapPolicy, right: RemapPolicy): boolean {
  const rest = ({ ports: _ports, steer: _steer, sharePercent, ...options }: RemapPolicy): object =>
    options.rampMs === undefined ? { ...options, sharePercent } : options;
  return areSamePorts(left.ports, right.ports) && isDeepStrictEqual(rest(left), rest(right));
}
