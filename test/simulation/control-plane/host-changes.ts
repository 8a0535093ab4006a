/** Faults in which a name and a host part: a clone asks for a node's name, or a node's host gets another IP address. */
import type { Leader } from "../../../src/coordinator/leader.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { ControlStatus } from "../../../src/core/api/status.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { NodeHello } from "../../../src/core/node/status.ts";
import { hasPart } from "../../../src/core/remap/projection.ts";
import { judge } from "../../../src/core/status/judge.ts";
import { ip } from "../../support/fake-cluster.ts";
import { askForName, helloOfOtherHost, otherHostKinds } from "../../support/other-host.ts";
import { bounds, type Layout } from "./layout.ts";
import type { SimulatedNode } from "./node.ts";
import type { World } from "./world.ts";

const askMs = 300;
/** Time in which a leader stores the record of a node that has connected, if no other fault delays that. */
const registerMs = 1_000;

/** The clone is switched off at the end of the fault, or when it has got the name. */
export function bootClone(world: World, forMs: number): string | undefined {
  const { random, clock, agents } = world;
  const draining = agents.filter(({ agentState }) => agentState?.addresses.some(({ watchDrain }) => watchDrain));
  const original = random.pick(draining.length > 0 ? draining : agents);
  if (original === undefined) return undefined;
  const kind = random.pick(otherHostKinds);
  const hello = helloOfOtherHost(original, kind);
  // F6 takes a host for a replacement if it has the original's IP address, and first asks while the original's agent is away.
  let isLikeReplacement = kind === "same-address";
  // No echo request can tell such a host from the original. So F6 also gives it the name when the original's agent stays away.
  let runningAtMs = clock.nowMs();
  const isGivenUp = (): boolean =>
    kind === "same-address" && clock.nowMs() - runningAtMs >= (bounds.failoverLostMs ?? bounds.sourceLostMs);
  const asking = clock.every(askMs, () => {
    if (original.isRunning) runningAtMs = clock.nowMs();
    const process = random.pick(world.leaders);
    process?.clock.defer(() =>
      askForName(process.coordinator, hello, (refusal) => {
        const { leader } = process.coordinator;
        if (refusal === undefined) asking[Symbol.dispose]();
        if (leader === undefined || refusal?.code === "NOT_LEADER") return;
        if (refusal === undefined && (isLikeReplacement || isGivenUp()) && !original.isRunning)
          world.ledger.failedHosts.add(original.name);
        isLikeReplacement = false;
        fail(refusal === undefined ? wrongSuccession(world, original, leader) : hiddenClone(world, hello, leader));
      }),
    );
  });
  clock.after(forMs, () => asking[Symbol.dispose]());
  const restarts = random.chance(0.7);
  if (restarts) clock.after(Math.min(2 * askMs, forMs / 2), () => restartAgent(world, original, forMs / 2));
  return `${kind} copy of ${original.name}${restarts ? ", whose agent restarts" : ""}`;
}

/** Translated addresses can't follow an instance to other private addresses. */
export function allowsRenumbering({ addresses }: Layout): boolean {
  return addresses.every(({ edge }) => edge === "lan" || edge === "routed");
}

/** The agent's configuration is corrected, and the host keeps its connections. */
export function renumber(world: World, forMs: number): string | undefined {
  const { random, clock, agents, layout, ledger } = world;
  const agent = random.pick(agents.filter(({ isRunning }) => isRunning));
  if (agent === undefined || !allowsRenumbering(layout)) return undefined;
  const next = (own: IpAddress): IpAddress => ip(own.replace(/\d+$/, (last) => String(Number(last) + 10)));
  const ownAddresses = agent.ownAddresses.map(next);
  // Nothing answers at the old address any more.
  ledger.suspects.add(agent.name);
  Object.assign(agent, { ownAddresses });
  restartAgent(world, agent, forMs / 2);
  clock.after(forMs / 2 + registerMs, () => {
    for (const process of world.leaders)
      process.clock.defer(() => checkDrain(world, agent, process.coordinator.leader));
  });
  return `${agent.name} to ${ownAddresses[0]}`;
}

function restartAgent({ clock }: World, agent: SimulatedNode, afterMs: number): void {
  if (!agent.isRunning) return;
  agent.kill();
  clock.after(afterMs, () => agent.start());
}

/** A rejection that nobody handles ends the run with its text. */
function fail(violation: string | undefined): void {
  if (violation !== undefined) void Promise.reject(new Error(violation));
}

/** A leader can't know the original if the store has lost its record, and may give up a host that was unreachable. */
function wrongSuccession({ ledger }: World, original: SimulatedNode, { cluster }: Leader): string | undefined {
  const { name, flows } = original;
  const isKnown = (cluster.inventory.nodes.get(name)?.privateAddresses.length ?? 0) > 0;
  if (ledger.hasLostWrites && !isKnown) ledger.failedHosts.add(name);
  if (ledger.failedHosts.has(name)) return undefined;
  const [address, count] =
    [...flows].find(([each, open]) => {
      const remaps = cluster.addressRemaps(each);
      return open > 0 && remaps !== undefined && hasPart(name, remaps);
    }) ?? [];
  return address && `F6: a clone has got the name of ${name}, which has ${count} connections of ${address}`;
}

function hiddenClone({ clock }: World, { name, devices }: NodeHello, { inventory }: Leader): string | undefined {
  const instances = inventory.instances().items;
  // The first record of a node may still be on its way to the store.
  if (!instances.some((one) => one.name === name)) return undefined;
  const nodes = { instances: instances.filter((one) => one.name === name), gateways: [], openRemaps: [] };
  const unused = { isPartial: false, access: undefined, natsUpgradeAdvice: "" };
  const { health, findings } = judge({ ...unused, nowMs: clock.nowMs(), control: workingControl, nodes });
  const clone = devices[0]?.addresses[0]?.address ?? "";
  const isShown = health !== "healthy" && findings.some(({ text }) => text.includes(name) && text.includes(clone));
  return isShown ? undefined : `F6: the status is ${health}, and does not show the clone of ${name} at ${clone}`;
}

const workingControl: ControlStatus = {
  ...{ coordinator: "c1", leader: "c1", storeTrouble: "", authorityExpiresAtMs: 0 },
  services: [],
  shards: [{ shards: 1, assigned: ["tracker"], serving: ["tracker"] }],
  natsServers: [],
  streams: [{ name: "KV_baton", wanted: 1, current: ["store"], behind: [] }],
};

/** Once the leader has stored the new address, it must find a channel for each address that the host holds. */
function checkDrain({ agents }: World, agent: SimulatedNode, leader: Leader | undefined): void {
  const { name, ownAddresses } = agent;
  const node = leader?.cluster.nodes.get(name);
  const known = [leader?.cluster.inventory.nodes.get(name), node?.hello].map((one) => one?.privateAddresses.join());
  const target = agents.find((other) => other !== agent)?.name ?? "";
  if (leader === undefined || known.some((addresses) => addresses !== ownAddresses.join())) return;
  for (const address of leader.cluster.heldBy(name)) {
    const { refusals } = leader.remaps.plan({
      address,
      target,
      policy: defaultPolicy,
      requestedBy: "",
      idempotencyKey: "",
    });
    const refusal = refusals.find(({ message }) => message.startsWith(`${name} reports no interface`));
    fail(refusal && `${address} can't leave its renumbered holder with its connections: ${refusal.message}`);
  }
}
