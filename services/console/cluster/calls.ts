import { z } from "zod";
import type { CallOptions } from "../../../src/cluster/rpc/client/leader-calls.ts";
import { durationForms, parseDuration } from "../../../src/core/api/duration.ts";
import type { EvacuationPlan } from "../../../src/core/api/evacuation.ts";
import { previewWithOptionNames } from "../../../src/core/api/option-names.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { parseIpAddress, parsePrefix, prefixContains } from "../../../src/core/flow/address.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { plain } from "../model/tables.ts";
import { type Connection, countOwners, readCredentials } from "./connection.ts";
import type { Mirror } from "./mirror.ts";

export interface CallContext extends Connection {
  readonly mirror: Mirror;
  readonly terms: Required<CallOptions>;
}

export interface Call<Input = never, Output = unknown> {
  /** `change` is refused if the console is read-only. */
  readonly kind: "read" | "change";
  readonly input: z.ZodType<Input>;
  run(input: Input, context: CallContext): Promise<Output>;
}

function call<Input, Output>(
  kind: Call["kind"],
  input: z.ZodType<Input>,
  run: (input: Input, context: CallContext) => Promise<Output>,
): Call<Input, Output> {
  return { kind, input, run };
}

const flowsShownMax = 500;
/** A search for a network reads the address's connections until it has enough, or has read so many. */
const flowsSearchedMax = 200_000;
const historyMax = 1_000;
const previewedMovesMax = 20;

const text = z.string().max(256);
const words = z.array(text).max(64).readonly();
const ofRemap = z.object({ id: text });
const move = z.object({ address: text, target: text, options: words });
const evacuation = z.object({ source: text, to: words, options: words });
/** A request that the page sends twice starts only one remap. */
const once = { idempotencyKey: text };

export const calls = {
  preview: call("read", move, async ({ options, ...request }, { client, terms, parsePolicy }) =>
    previewWithOptionNames(await client.previewRemap({ ...request, policy: parsePolicy(options) }, terms)),
  ),
  move: call("change", move.extend(once), ({ options, ...request }, context) =>
    shown(context, context.client.createRemap({ ...request, policy: context.parsePolicy(options) }, context.terms)),
  ),
  plan: call("read", evacuation, planEvacuation),
  evacuate: call(
    "change",
    evacuation.extend({ ...once, confirmed: z.array(z.object({ address: text, target: text })).readonly() }),
    ({ options, confirmed, ...request }, { client, terms, parsePolicy }) => {
      const moves = confirmed.map(({ address, target }) => ({ address: addressOf(address), target }));
      return client.evacuate({ ...request, confirmed: moves, policy: parsePolicy(options) }, terms);
    },
  ),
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
  flows: call("read", z.object({ address: text, client: text }), searchFlows),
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
async function planEvacuation(
  { options, ...request }: z.output<typeof evacuation>,
  { client, terms, parsePolicy }: CallContext,
): Promise<
  EvacuationPlan & { readonly warnings: readonly string[]; readonly previewed: number; readonly flows: number }
> {
  const policy = parsePolicy(options);
  const plan = await client.planEvacuation({ ...request, policy }, terms);
  const previews = await Promise.all(
    plan.moves.slice(0, previewedMovesMax).map((one) => client.previewRemap({ ...one, policy }, terms)),
  );
  return {
    ...plan,
    warnings: [...new Set(previews.flatMap(({ warnings = [] }) => warnings))],
    previewed: previews.length,
    flows: previews.reduce((sum, { flows }) => sum + flows, 0),
  };
}

function durationMsOf(duration: string): number {
  const ms = parseDuration(duration);
  if (ms === undefined) throw new Error(`expected ${durationForms}`);
  return ms;
}

function addressOf(address: string): Flow["key"]["address"] {
  const parsed = parseIpAddress(address);
  if (parsed === undefined) throw new Error(`${address} is not an IP address`);
  return parsed;
}

/** `client`: an address, a network, or the beginning of an address. `isCut`: more connections may match. */
async function searchFlows(
  { address, client: wanted }: { readonly address: string; readonly client: string },
  { client, terms }: CallContext,
): Promise<{ readonly flows: readonly Flow[]; readonly isCut: boolean }> {
  const [peer, network] = [parseIpAddress(wanted), wanted.includes("/") ? parsePrefix(wanted) : undefined];
  if (wanted.includes("/") && network === undefined) throw new Error(`${wanted} is not a network like 198.51.100.0/24`);
  const matches = ({ key }: Flow): boolean =>
    network === undefined ? key.peer.startsWith(peer ?? wanted.toLowerCase()) : prefixContains(network, key.peer);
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
