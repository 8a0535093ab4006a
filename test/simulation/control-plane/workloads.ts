/** What operators ask of the cluster in a run, one entry each. The leader may refuse any of it. */

import type { Coordinator } from "../../../src/coordinator/coordinator.ts";
import { defaultPolicy, type RemapPolicy } from "../../../src/core/api/policy.ts";
import type { RemapOrder } from "../../../src/core/api/requests.ts";
import type { Result } from "../../../src/core/api/result.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { hasEnded } from "../../../src/core/remap/phase.ts";
import type { RemapRequest } from "../../../src/core/remap/plan.ts";
import { flowPort } from "../../support/fake-node.ts";
import type { Random } from "../random.ts";
import type { World } from "./world.ts";

export interface Call {
  readonly text: string;
  readonly make: (leader: Coordinator) => Promise<Result<unknown>>;
}

/** `key` is an idempotency key that no other call has. Returns undefined if there is nothing to ask for. */
export type Workload = (world: World, key: string) => Call | undefined;

const by = "operator";
/** No run lasts as long. */
export const distantDeadlineMs = 280_000;

/** A remap has each of these options with the same probability. */
const options: readonly Partial<RemapPolicy>[] = [
  { returnPath: "direct" },
  { steer: "source" },
  { ports: [flowPort] },
  { ports: ["udp/53"] },
  { follow: false },
  { unknown: "reset" },
  { channel: "vxlan" },
  { deadlineMs: 500, onDeadline: "cut" },
  { deadlineMs: 300, onDeadline: "keep" },
  { clientAffinityMs: 0 },
  { checks: ["tcp:443"] },
  { checks: ["tcp:443"], onFailure: "return" },
  { sharePercent: 50 },
  { sharePercent: 90, rampMs: 1_000 },
  { cutOverMs: 500 },
];
const optionChance = 0.08;

const orders: readonly [RemapOrder, ...RemapOrder[]] = [
  { kind: "cut" },
  { kind: "release" },
  { kind: "deadline", deadlineMs: 200 },
  { kind: "share", percent: 100 },
  { kind: "share", percent: 20 },
  { kind: "cut-some", ports: ["udp/53"] },
];

export const workloads = {
  remap(world, key) {
    const request = requestFor(world, world.random.pick(world.layout.addresses)?.address, key);
    return request && { text: requestText(request), make: (leader) => leader.createRemap(request) };
  },
  "remap-all"(world, key) {
    const requests = world.layout.addresses.flatMap(
      ({ address }, at) => requestFor(world, address, `${key}.${at}`) ?? [],
    );
    return { text: requests.map(requestText).join(" and "), make: (leader) => leader.createRemaps(requests) };
  },
  abort: (world) => orderSome(world, { kind: "abort", ...(world.random.chance(0.2) && { cut: true }) }),
  order: (world) => orderSome(world, world.random.pick(orders)),
  evacuate({ random, layout }, idempotencyKey) {
    const source = random.pick(layout.instances) ?? "";
    const [policy, parallel] = [policyOf(random), random.pick([1, 2])];
    const order = { source, to: [], policy, parallel, confirmed: [], idempotencyKey, requestedBy: by };
    return { text: `evacuate ${source}${policyText(policy)}`, make: ({ evacuations }) => evacuations.start(order) };
  },
} as const satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof workloads;

function policyOf(random: Random): RemapPolicy {
  const chosen = options.filter(() => random.chance(optionChance));
  const deadline = random.chance(0.5) && { deadlineMs: distantDeadlineMs, onDeadline: "cut" };
  return Object.assign({ ...defaultPolicy, ...deadline, lingerMs: random.pick([100, 500, 2_000]) }, ...chosen);
}

function requestFor(world: World, address: IpAddress | undefined, idempotencyKey: string): RemapRequest | undefined {
  const { random, layout, ledger } = world;
  if (address === undefined) return undefined;
  const holder =
    ledger.newestFlipped(address)?.target ?? layout.addresses.find((each) => each.address === address)?.instance;
  const target = random.pick(layout.instances.filter((name) => name !== holder)) ?? "";
  return { address, target, policy: policyOf(random), requestedBy: by, idempotencyKey };
}

function orderSome({ random, ledger }: World, order: RemapOrder): Call | undefined {
  const id = random.pick([...ledger.remaps.values()].filter((record) => !hasEnded(record)))?.id;
  if (id === undefined) return undefined;
  if (order.kind === "cut") ledger.askedToCut.add(id);
  return { text: `${Object.values(order).join(" ")} ${id}`, make: (leader) => leader.orderRemap(id, order, by) };
}

function requestText({ address, target, policy }: RemapRequest): string {
  return `remap ${address} to ${target}${policyText(policy)}`;
}

function policyText(policy: RemapPolicy): string {
  const changed = Object.entries(policy).filter(([name, value]) => defaultPolicy[name as keyof RemapPolicy] !== value);
  return changed.map(([name, value]) => ` ${name}=${value}`).join("");
}
