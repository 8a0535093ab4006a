/** The requests that add, remove and list control hosts. Each stores a new plan, which the hosts' keepers then follow. */

import { formatControlToken } from "../../cluster/authority/control-token.ts";
import type { Subject } from "../../cluster/authority/role.ts";
import { parseToken } from "../../cluster/authority/token.ts";
import { greetingOf } from "../../cluster/bus/nats-greeting.ts";
import type { CreatedToken } from "../../cluster/rpc/server/authority-server.ts";
import type { ControlApi } from "../../cluster/rpc/server/control-server.ts";
import { type ControlHostList, serviceNames } from "../../core/api/control-host.ts";
import { accept, type Result, refuse } from "../../core/api/result.ts";
import { changeText } from "./change-text.ts";
import { notOnStoreHost } from "./first-host.ts";
import type { ControlKeeper } from "./keeper.ts";
import { type ControlPlan, hostSchema, isClustered, parsedOr, storeHosts, wantedMove } from "./plan.ts";
import { refusalToAdd, withHost, withLeaving, withoutFault } from "./plan-changes.ts";
import type { PlanLog } from "./plan-log.ts";

export interface ControlHostsOptions {
  readonly plans: PlanLog;
  /** Undefined: this coordinator has no NATS server beside it. */
  readonly keeper: ControlKeeper | undefined;
  /** The name that this host has, or would have, as a control host. */
  readonly ownName: string;
  readonly createToken: (subject: Subject, lifetimeMs: number, by: string) => Promise<Result<CreatedToken>>;
  /** Returns how many of the nodes had a certificate or a token. */
  readonly revoke: (nodes: readonly string[], by: string) => Promise<Result<number>>;
  readonly streamsLackingCopies: (signal: AbortSignal) => Promise<readonly string[]>;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
}

const changedMeanwhile = refuse("STORE_UNAVAILABLE", "the control hosts have changed meanwhile: try again");

export class ControlHosts implements ControlApi {
  readonly #options: ControlHostsOptions;

  constructor(options: ControlHostsOptions) {
    this.#options = options;
  }

  async invite(name: string, lifetimeMs: number, by: string, signal: AbortSignal): Promise<Result<CreatedToken>> {
    const { plans, keeper, createToken } = this.#options;
    const first = plans.plan === undefined ? await keeper?.found(signal) : undefined;
    if (first?.ok === false) return first;
    if (plans.plan === undefined) return notOnStoreHost;
    const refusal = refusalToAdd(plans.plan, name);
    if (refusal !== undefined) return refusal;
    const names = serviceNames(name);
    const one = await createToken({ role: "coordinator", name: names.coordinator }, lifetimeMs, by);
    const other = one.ok ? await createToken({ role: "tracker", name: names.tracker }, lifetimeMs, by) : one;
    if (!one.ok || !other.ok) return other;
    const coordinator = parseToken(one.value.token);
    const tracker = parseToken(other.value.token);
    if (coordinator === undefined || tracker === undefined) throw new Error("the CA has created an invalid token");
    return accept({ ...one.value, token: formatControlToken({ name, coordinator, tracker }) });
  }

  async enrol(text: string, caller: Subject | undefined): Promise<Result<string>> {
    const { plans, audit } = this.#options;
    const { plan } = plans;
    const host = parsedOr(hostSchema, text);
    if (host === undefined || host.coordinator !== caller?.name)
      return refuse("INVALID_ARGUMENT", "host: expected the description of the caller's own host");
    if (plan === undefined) return changedMeanwhile;
    const isKnown = plan.hosts.some(({ routeCertificate }) => routeCertificate === host.routeCertificate);
    const changed = isKnown ? accept(plan) : await this.#store(withHost(plan, host));
    if (changed.ok && !isKnown)
      audit("control-host-added", { name: host.name, address: host.address, by: caller.name });
    return changed.ok ? accept(JSON.stringify(changed.value)) : changed;
  }

  async remove(name: string, by: string, signal: AbortSignal): Promise<Result<void>> {
    const { plans, audit } = this.#options;
    const { plan } = plans;
    const host = plan?.hosts.find((each) => each.name === name);
    if (plan === undefined || host === undefined) return await this.#removeUnlisted(name, by);
    if (host.isLeaving) return accept(undefined);
    const greetings = await Promise.all(plan.hosts.map(({ endpoints }) => greetingOf(endpoints.nats, signal)));
    const silent = plan.hosts.flatMap((each, index) => (greetings[index] === undefined ? [each.name] : []));
    const changed = await this.#store(withLeaving(plan, name, silent));
    if (changed.ok) audit("control-host-removed", { name, by });
    return changed.ok ? accept(undefined) : changed;
  }

  async retry(by: string): Promise<Result<void>> {
    const { plans, audit } = this.#options;
    const { plan } = plans;
    if (plan?.fault === undefined) return accept(undefined);
    const changed = await this.#store(accept(withoutFault(plan)));
    if (changed.ok) audit("store-move-retried", { by });
    return changed.ok ? accept(undefined) : changed;
  }

  /** A host that was only invited, that has failed to join, or that a restored backup has left behind. */
  async #removeUnlisted(name: string, by: string): Promise<Result<void>> {
    const { plans, ownName, revoke } = this.#options;
    if (name === ownName && plans.plan === undefined)
      return refuse(
        "WRONG_PHASE",
        `${name} is the only control host: add another one first, with  baton nodes add NAME --role control`,
      );
    const revoked = await revoke(Object.values(serviceNames(name)), by);
    if (!revoked.ok) return revoked;
    if (revoked.value > 0) return accept(undefined);
    const known = plans.plan?.hosts.map((host) => host.name) ?? [ownName];
    return refuse(
      "UNKNOWN_MEMBER",
      `${name} is not among the control hosts (${known.join(", ")}): other nodes leave with  baton nodes revoke ${name}`,
    );
  }

  async list(signal: AbortSignal): Promise<Result<ControlHostList>> {
    const { plans, keeper } = this.#options;
    const { plan } = plans;
    const ownHostRemoved = keeper?.hasLeft ?? false;
    if (plan === undefined) return accept({ hosts: [], change: "", moving: false, ownHostRemoved });
    const hosts = plan.hosts.map((host) => {
      const { name, address, server, isLeaving } = host;
      return { name, address, server, hasStore: storeHosts(plan).includes(host), leaving: isLeaving };
    });
    const moving = this.#isRestoring || (wantedMove(plan) !== undefined && plan.fault === undefined);
    return accept({ hosts, change: this.change ?? (await this.#copying(plan, signal)), moving, ownHostRemoved });
  }

  /** Undefined: the hosts are as the plan wants them. */
  get change(): string | undefined {
    const { plans, keeper } = this.#options;
    return plans.plan && changeText(plans.plan, { isRestoring: this.#isRestoring, waitingFor: keeper?.waitingFor });
  }

  get #isRestoring(): boolean {
    const { plans, keeper } = this.#options;
    return keeper !== undefined && keeper.publishedPlan !== plans.plan;
  }

  async #copying(plan: ControlPlan, signal: AbortSignal): Promise<string> {
    if (!isClustered(plan)) return "";
    const lacking = await this.#options.streamsLackingCopies(signal).catch(() => undefined);
    if (lacking === undefined) return "the store does not answer yet";
    return lacking.length === 0 ? "" : `a copy of ${lacking.join(", ")} is missing or behind`;
  }

  async publishedPlan(): Promise<Result<string>> {
    const { plans, keeper } = this.#options;
    const plan = keeper === undefined ? plans.plan : keeper.publishedPlan;
    return accept(plan === undefined ? "" : JSON.stringify(plan));
  }

  async #store(plan: Result<ControlPlan>): Promise<Result<ControlPlan>> {
    if (!plan.ok) return plan;
    const created = await this.#options.plans.createPlan(plan.value);
    if (!created.ok) return created;
    return created.value === "taken" ? changedMeanwhile : plan;
  }
}
