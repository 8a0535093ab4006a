/** The drain of a cluster's instance. */
import { hasCause } from "../../../src/cluster/rpc/client/failover.ts";
import type { DrainRequest, EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import { counted } from "../../../src/core/api/units.ts";
import { drainingMin } from "../../../src/core/evacuation/throttle.ts";
import { layoutOf } from "../../../src/core/status/layout.ts";
import { outageOf } from "../../../src/core/status/outage.ts";
import { CommandDeadline } from "../command-deadline.ts";
import { previewMoves } from "../evacuation/preview.ts";
import { awaitShards, type HostedShards, hostedShards } from "../evacuation/shards.ts";
import { connectionsLine, ProgressView } from "../evacuation/view.ts";
import { followEvacuation } from "../evacuation/watch.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Alongside } from "../floating/alongside.ts";
import { expectFree, warnIfOffline } from "../free.ts";
import { moveSentences, planJson } from "../render/evacuation.ts";
import { usableEndpoints } from "../shell.ts";
import { gatherFacts } from "../status/gather.ts";
import { awaitPlan, type Instance, isCordoned, say, untilSwitched } from "./instance.ts";
import { warnOfOwnLogin } from "./instance-login.ts";

/** An agent reports a server that has just started within this time. */
const listenersMs = 3_000;

/** Shows the plan, and returns the steps that carry it out. Changes nothing. */
export async function planDrain(instance: Instance): Promise<Alongside> {
  const { shell, options, coordinators, name } = instance;
  const beganMs = shell.clock.monotonicMs();
  const plan = await awaitPlan(instance, requestOf(instance), {
    endMs: beganMs + listenersMs,
    waitsFor: (refusal) => hasCause(refusal, "no-server"),
  });
  const [meanwhile, shards, findings] = await Promise.all([
    whatStops(instance),
    hostedShards(coordinators, name),
    previewMoves(coordinators, plan.moves, {}),
  ]);
  if (options.json && options.dryRun)
    shell.terminal.json({ dryRun: true, ...planJson(plan, findings), shards: shards?.count ?? 0, meanwhile });
  else {
    const ofShards =
      shards?.canMove && shards.count > 0 ? [`${name} hands over ${counted(shards.count, "shard")}.`] : [];
    say(instance, [...moveSentences(plan, findings.connections), ...ofShards, ...meanwhile]);
    // The remaps of a real drain print their warnings themselves.
    if (options.dryRun) for (const warning of findings.warnings) shell.terminal.note(`warning: ${warning}`);
  }
  const [refusal] = findings.refusals;
  if (refusal !== undefined) throw new CommandFailed(exitCodes.refused, refusal.message);
  if (instance.isHere) await warnOfOwnLogin(instance, plan);
  return new InstanceDrain(instance, plan, shards, beganMs);
}

function requestOf({ name, options }: Instance): DrainRequest {
  const { to = [], ignorePorts = [], deadline, onDeadline = "fail", cutOver, closeIdle } = options;
  const policy = {
    ...(deadline !== undefined && onDeadline !== "fail" && { deadlineMs: deadline, onDeadline }),
    ...(cutOver !== undefined && { cutOverMs: cutOver }),
    ...(closeIdle !== undefined && { closeIdleMs: closeIdle }),
  };
  return { source: name, to, ignorePorts, policy };
}

/** Returns sentences. Refuses a host that clients would still need after the drain. */
async function whatStops({ shell, options, name, isInPair }: Instance): Promise<readonly string[]> {
  const facts = await gatherFacts(shell, await usableEndpoints(shell, options));
  const floating = facts.nodes?.floating?.find(({ hosts }) => hosts.some(({ instance }) => instance === name));
  if (floating !== undefined && !isInPair)
    throw new CommandFailed(
      exitCodes.refused,
      `${name} also has the floating address ${floating.address}, which only the host itself can give up`,
      `run  baton drain  as root on ${name}`,
    );
  return outageOf(name, facts, layoutOf(facts));
}

class InstanceDrain implements Alongside {
  readonly #instance: Instance;
  readonly #plan: EvacuationPlan;
  readonly #shards: HostedShards | undefined;
  readonly #beganMs: number;
  readonly #view: ProgressView;
  /** The evacuation, while it keeps the instance drained. */
  #id: string | undefined;

  constructor(instance: Instance, plan: EvacuationPlan, shards: HostedShards | undefined, beganMs: number) {
    this.#instance = instance;
    const { shell, name, options } = instance;
    this.#view = new ProgressView(shell, { source: name, json: options.json, lineOf: connectionsLine });
    this.#plan = plan;
    this.#shards = shards;
    this.#beganMs = beganMs;
  }

  async move(): Promise<void> {
    const { shell, coordinators, name } = this.#instance;
    const { id } = await coordinators.drain({ ...requestOf(this.#instance), idempotencyKey: shell.idempotencyKey });
    this.#id = id;
    // The addresses of a large drain may wait for the connections of others.
    using limit = this.#plan.moves.length + this.#plan.underWay.length > drainingMin ? this.#startLimit() : undefined;
    await untilSwitched({ ...this.#instance, shell: limit?.shell ?? shell }, id, this.#view);
    const { failed } = this.#view;
    if (failed === 0) return;
    const next = "remove the cause, and repeat the command";
    if (failed < this.#plan.moves.length)
      throw new CommandFailed(exitCodes.failed, `an address has not left ${name}`, next);
    if (!(await isCordoned(this.#instance))) this.#id = undefined;
    throw new CommandFailed(exitCodes.refused, `no address has left ${name}`, next);
  }

  async untilFree(): Promise<void> {
    const { shell, options, coordinators, name, isInPair } = this.#instance;
    using limit = this.#startLimit();
    await followEvacuation(coordinators, { id: this.#id ?? "", goal: "completed" }, this.#view, limit.shell.signal);
    if (this.#shards !== undefined) await awaitShards(shell, options, name, this.#shards);
    // The host itself knows better than the leader whether its floating addresses are in use.
    await expectFree(coordinators, name, { withFloating: !isInPair });
    await warnIfOffline(shell, coordinators, name);
  }

  #startLimit(): CommandDeadline {
    const { shell, options } = this.#instance;
    const { deadline, onDeadline = "fail" } = options;
    const leftMs = Math.max(0, this.#beganMs + (deadline ?? 0) - shell.clock.monotonicMs());
    const limit = new CommandDeadline(shell, deadline === undefined ? {} : { deadline: leftMs, onDeadline });
    limit.start("wait longer, or reset the connections with --on-deadline cut");
    return limit;
  }

  stateText(): string | undefined {
    const { name } = this.#instance;
    const advice = `To wait again: baton drain ${name}. To undo it: baton resume ${name}`;
    return this.#id && `${name} stays drained in the cluster, and serves its open connections.\n${advice}`;
  }
}
