/** The requests that the page can make of a cluster. */

import { z } from "zod";
import { controlRole } from "../../../src/cluster/authority/control-token.ts";
import { nodeRoles } from "../../../src/cluster/authority/role.ts";
import { AuthorityClient, type CreatedToken } from "../../../src/cluster/rpc/client/authority-client.ts";
import { ControlClient } from "../../../src/cluster/rpc/client/control-client.ts";
import { type CallOptions, readArgument } from "../../../src/cluster/rpc/client/leader-calls.ts";
import { HostDrain } from "../../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { HostResume } from "../../../src/cluster/rpc/client/maintenance/host-resume.ts";
import type { HostSteps, Patience } from "../../../src/cluster/rpc/client/maintenance/host-steps.ts";
import { previewMoves } from "../../../src/cluster/rpc/client/maintenance/preview.ts";
import { hostRequest } from "../../../src/cluster/rpc/options/host-request.ts";
import { checkForms, parseCheck } from "../../../src/core/api/check.ts";
import { durationForms, parseDuration } from "../../../src/core/api/duration.ts";
import type { Evacuation, EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import { previewWithOptionNames } from "../../../src/core/api/option-names.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import type { AddressView } from "../../../src/core/api/views.ts";
import { movedBy, notUndone } from "../../../src/core/evacuation/undo.ts";
import { type IpAddress, parseIpAddress } from "../../../src/core/flow/address.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { leavingShardsNotice } from "../../../src/core/maintenance/dry-run.ts";
import { clientFilter, type FlowSearch, type FoundFlows, flowSearch, flowsShownMax } from "../flow-search.ts";
import { plain } from "../model/tables.ts";
import type { Call } from "../source.ts";
import { type Connection, countOwners, readCredentials } from "./connection.ts";
import type { HostRuns } from "./host-runs.ts";
import type { Mirror } from "./mirror.ts";

export interface CallContext extends Connection {
  readonly mirror: Mirror;
  readonly hostRuns: HostRuns;
  readonly terms: Required<CallOptions>;
  /** Takes what the command line takes. Throws if it is no address. */
  parseAddress(text: string): IpAddress;
}

function call<Input, Output>(
  kind: Call["kind"],
  input: z.ZodType<Input>,
  run: (input: Input, context: CallContext) => Promise<Output>,
): Call<Input, Output, CallContext> {
  return { kind, input, run };
}

/** A search for a network reads the address's connections until it has enough, or has read so many. */
const flowsSearchedMax = 200_000;
const historyMax = 1_000;
const previewedMovesMax = 20;
/** The page asks again by itself. */
const withoutWaiting: Patience = { endMs: 0, waitsFor: () => false };

const text = z.string().max(256);
const words = z.array(text).max(64).readonly();
const ofRemap = z.object({ id: text });
const move = z.object({ address: text, target: text, options: words });
const evacuation = z.object({ source: text, to: words, options: words, undo: z.boolean() });
const drain = z.object({ source: text, resume: z.boolean(), cutAfter: text, ignore: text });
const settings = z.object({
  address: text,
  group: text.exactOptional(),
  standbys: words.exactOptional(),
  standbyPrefix: text.exactOptional(),
  checks: z.array(z.string()).readonly().exactOptional(),
  onFailover: z.enum(["follow", "cut"]).exactOptional(),
});
const invitation = z.object({ name: text, role: z.enum([...nodeRoles, controlRole]), valid: text });
/** A request that the page sends twice starts only one remap. */
const once = { idempotencyKey: text };

export const calls = {
  preview: call("read", move, async ({ options, ...request }, { client, terms, parsePolicy }) =>
    previewWithOptionNames(await client.previewRemap({ ...request, policy: parsePolicy(options) }, terms)),
  ),
  move: call("change", move.extend(once), ({ options, ...request }, context) =>
    shown(context, context.client.createRemap({ ...request, policy: context.parsePolicy(options) }, context.terms)),
  ),
  planDrain: call("read", drain, async (input, context) => {
    const { steps } = hostRunOf(input, context, context.terms.signal);
    const { plan, facts, verdict } = await steps.plan(withoutWaiting, context.terms);
    const notices = [...(input.resume ? [] : leavingShardsNotice(facts)), ...verdict.notices];
    return { ...(await withPreviews(plan, plan.policy, context)), notices };
  }),
  drain: call("change", drain.extend(once), async ({ idempotencyKey, ...input }, context) => {
    const end = new AbortController();
    const { steps, finish } = hostRunOf(input, context, end.signal);
    await steps.plan(withoutWaiting, context.terms);
    const evacuation = await steps.start(context.terms, idempotencyKey);
    context.hostRuns.follow(input.source, end, finish);
    return evacuation;
  }),
  plan: call("read", evacuation, async ({ options, ...request }, context) => {
    const policy = context.parsePolicy(options);
    return await withPreviews(
      await context.client.planEvacuation({ ...request, policy }, context.terms),
      policy,
      context,
    );
  }),
  evacuate: call(
    "change",
    evacuation.extend({ ...once, confirmed: z.array(z.object({ address: text, target: text })).readonly() }),
    ({ options, confirmed, ...request }, { client, terms, parseAddress, parsePolicy }) => {
      const moves = confirmed.map(({ address, target }) => ({ address: parseAddress(address), target }));
      return client.evacuate({ ...request, confirmed: moves, policy: parsePolicy(options) }, terms);
    },
  ),
  evacuated: call("read", z.object({}), listEvacuated),
  addAddress: call(
    "change",
    z.object({ address: text, instance: text, privateAddress: text, edge: text, tunnel: z.boolean() }),
    ({ address, instance, privateAddress, edge, tunnel }, { client, terms, parseAddress }) =>
      client.addAddress(parseAddress(address), instance, privateAddress && parseAddress(privateAddress), {
        ...terms,
        ...(edge && { edge: edge.toLowerCase() }),
        tunnel,
      }),
  ),
  setAddress: call("change", settings, setAddress),
  invite: call("change", invitation, invite),
  stopEvacuation: call("change", ofRemap, ({ id }, { client, terms }) => client.stopEvacuation(id, terms)),
  abort: call("change", ofRemap.extend({ cut: z.boolean() }), ({ id, cut }, context) =>
    shown(context, context.client.abortRemap(id, { ...context.terms, cut })),
  ),
  share: call(
    "change",
    ofRemap.extend({ percent: z.int().min(0).max(100), ramp: text }),
    ({ id, percent, ramp }, context) =>
      shown(
        context,
        context.client.setShare(id, percent, { ...context.terms, rampMs: ramp === "" ? 0 : durationMsOf(ramp) }),
      ),
  ),
  cordon: call("change", z.object({ name: text, cordoned: z.boolean() }), ({ name, cordoned }, { client, terms }) =>
    client.cordonInstance(name, cordoned, terms),
  ),
  cut: call("change", ofRemap, ({ id }, context) => shown(context, context.client.cutRemap(id, context.terms))),
  release: call("change", ofRemap, ({ id }, context) => shown(context, context.client.releaseRemap(id, context.terms))),
  deadline: call("change", ofRemap.extend({ duration: text }), ({ id, duration }, context) =>
    shown(
      context,
      context.client.setDeadline(id, duration === "none" ? undefined : durationMsOf(duration), context.terms),
    ),
  ),
  history: call("read", z.object({ address: text }), ({ address }, { client, terms }) =>
    client.listRemaps({ address, limit: historyMax }, terms),
  ),
  flows: call("read", flowSearch, searchFlows),
  owners: call(
    "read",
    z.object({ address: text }),
    async ({ address }, { client, terms }) =>
      (await countOwners(client, address, terms.signal)).byAddress.get(address) ?? {},
  ),
  members: call("read", z.object({}), (_, { client, terms }) => client.listMembers(terms)),
  shards: call("read", z.object({}), (_, { client, terms }) => client.listShards(terms)),
  certificates: call(
    "read",
    z.object({}),
    async (_, context) => (await readCredentials(context, context.terms.signal)).credentials,
  ),
} as const;

export type Calls = typeof calls;

/** Shows the answer to an order on all pages, before the cluster reports it. */
async function shown({ mirror }: CallContext, order: Promise<Remap>): Promise<Remap> {
  const remap = await order;
  mirror.remaps.take(plain(remap));
  return remap;
}

/** A plan has no warnings of its own. They and `flows` come from the previews of its first moves, `previewed` in number. */
async function withPreviews(
  plan: EvacuationPlan,
  policy: Partial<RemapPolicy>,
  { client, terms }: CallContext,
): Promise<
  EvacuationPlan & {
    readonly warnings: readonly string[];
    readonly untested: readonly string[];
    readonly previewed: number;
    readonly flows: number | undefined;
  }
> {
  const moves = plan.moves.slice(0, previewedMovesMax);
  const { warnings, refusals, connections, untested } = await previewMoves(client, { moves, policy }, terms);
  return {
    ...plan,
    warnings: [...refusals.map(({ message }) => `a move would be refused now: ${message}`), ...warnings],
    untested,
    previewed: moves.length,
    flows: connections.size < moves.length ? undefined : [...connections.values()].reduce((sum, one) => sum + one, 0),
  };
}

/** The last evacuation of each instance that has one to undo, with all addresses that the undo may bring back. */
async function listEvacuated(
  _: unknown,
  { client, terms }: CallContext,
): Promise<
  readonly (Pick<Evacuation, "source" | "startedAtMs" | "requestedBy"> & { readonly addresses: readonly string[] })[]
> {
  const all = (await client.listEvacuations({}, terms)).toSorted((a, b) => a.startedAtMs - b.startedAtMs);
  return [...Map.groupBy(all, ({ source }) => source).values()]
    .map(notUndone)
    .flatMap((own) =>
      own
        .slice(-1)
        .map(({ source, startedAtMs, requestedBy }) => ({ source, startedAtMs, requestedBy, addresses: movedBy(own) })),
    );
}

async function setAddress(
  { address, checks, ...update }: z.output<typeof settings>,
  { client, terms }: CallContext,
): Promise<AddressView> {
  const view = await client.updateAddress(
    address,
    { ...update, ...(checks && { checks: [...new Set(checks.map(checkOf))] }) },
    terms,
  );
  if (update.onFailover === "cut" && view.onFailover !== "cut")
    throw new Error("the coordinator's version has ignored --on-failover: upgrade all coordinators");
  return view;
}

async function invite(
  { name, role, valid }: z.output<typeof invitation>,
  { endpoints, clock, terms }: CallContext,
): Promise<CreatedToken> {
  const options = { endpoints: endpoints(), signal: clock.timeout(terms.timeoutMs, terms.signal) };
  if (role === controlRole) {
    using control = new ControlClient(options);
    return await control.invite(name, durationMsOf(valid));
  }
  using authority = new AuthorityClient(options);
  return await authority.createToken(role, name, durationMsOf(valid));
}

/** The steps of `baton drain` or `baton resume`. `finish` runs those after the start. */
function hostRunOf(
  { source, resume, cutAfter, ignore }: z.output<typeof drain>,
  { client, clock }: CallContext,
  signal: AbortSignal,
): { readonly steps: HostSteps; finish(): Promise<unknown> } {
  const cut = cutAfter !== "" && !resume && { deadlineMs: durationMsOf(cutAfter), onDeadline: "cut" };
  const request = readArgument(hostRequest, { instance: source, ignore, ...cut });
  const context = { calls: client, clock, signal };
  if (resume) {
    const run = new HostResume(context, request);
    return { steps: run.steps, finish: () => run.untilInService() };
  }
  const run = new HostDrain(context, request);
  return { steps: run.steps, finish: () => run.move().then(() => run.untilFree()) };
}

function checkOf(check: string): string {
  const parsed = parseCheck(check);
  if (parsed === undefined) throw new Error(`${check} is not a check: expected ${checkForms}`);
  return parsed;
}

function durationMsOf(duration: string): number {
  const ms = parseDuration(duration);
  if (ms === undefined) throw new Error(`expected ${durationForms}`);
  return ms;
}

async function searchFlows(
  { address, client: wanted }: FlowSearch,
  { client, terms }: CallContext,
): Promise<FoundFlows> {
  const peer = parseIpAddress(wanted);
  const matches = clientFilter(wanted);
  const limit = peer !== undefined || wanted === "" ? flowsShownMax + 1 : flowsSearchedMax;
  const flows: Flow[] = [];
  let read = 0;
  for await (const page of client.listFlows({ address, limit, ...(peer && { peer }) }, terms)) {
    read += page.length;
    flows.push(...page.filter(matches));
    if (flows.length > flowsShownMax) break;
  }
  return { flows: flows.slice(0, flowsShownMax), isCut: flows.length > flowsShownMax || read >= flowsSearchedMax };
}
