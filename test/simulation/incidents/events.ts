/** What happens to hosts and what operators ask for, one entry each. A coordinator runs on the instance of its name. */
import type { Coordinator } from "../../../src/coordinator/coordinator.ts";
import { markRestored } from "../../../src/coordinator/store/stored-restores.ts";
import { defaultPolicy, type RemapPolicy } from "../../../src/core/api/policy.ts";
import type { Result } from "../../../src/core/api/result.ts";
import { storeHost } from "../control-plane/network.ts";
import type { World } from "../control-plane/world.ts";
import type { Host } from "./host.ts";

/** Begins, and returns what ends it after `forMs`. Returns undefined if it can't happen to this host. */
type Incident = (world: World, host: Host, forMs: number) => (() => void) | undefined;

const removalRetryMs = 1_000;

const hasOnlyStore = ({ layout }: World, { name }: Host): boolean => layout.coordinators.join() === name;

export const incidents = {
  reboot,
  unplugged: cutOff("unplugged"),
  isolated: cutOff("isolated"),
  sick(_world, host) {
    host.failsChecks = true;
    return () => Object.assign(host, { failsChecks: false });
  },
  restore(world, host, forMs) {
    const { store, random, setUpRevision } = world;
    // A backup from before a removal would list the removed host again.
    if (!hasOnlyStore(world, host) || world.revoked.size > 0) return undefined;
    const boot = reboot(world, host, forMs);
    return () => {
      store.returnTo(random.pick([setUpRevision, setUpRevision + random.below(store.revision - setUpRevision + 1)]));
      store.isUp = true;
      host.eraseDisk();
      const restore = { id: String(host.kernel), needsReconnect: false, lost: [host.name] };
      void markRestored(store.connect(), restore, new AbortController().signal).then(boot);
    };
  },
  retire,
} as const satisfies Record<string, Incident>;

/** An operator revokes a free standby at once, and then removes it. Its agent learns of that in the end, or never. */
function retire(world: World, host: Host): (() => void) | undefined {
  const { name, lan } = host;
  const cluster = world.leaders[0]?.coordinator.leader?.cluster;
  if (cluster === undefined || world.coordinators.has(name) || host.stream === undefined) return undefined;
  if (lan.has.size + [...cluster.heldBy(name)].length + cluster.openRemapsAt(name).length > 0) return undefined;
  world.revoked.add(name);
  host.stream.reset();
  world.clock.every(removalRetryMs, () => {
    for (const { coordinator, clock } of world.leaders)
      if (coordinator.leader?.cluster.inventory.nodes.has(name))
        clock.defer(() => void coordinator.removeInstance(name, "operator"));
  });
  return () => {
    lan.claims.isRevoked = world.random.chance(0.5);
    world.clock.every(removalRetryMs, () => endFailoversWithout(world, name));
  };
}

/** An address keeps the name of its last standby, and the status warns until the operator decides (W19). */
function endFailoversWithout({ leaders }: World, removed: string): void {
  for (const { coordinator, clock } of leaders) {
    const inventory = coordinator.leader?.cluster.inventory;
    if (inventory === undefined || inventory.nodes.has(removed)) continue;
    for (const [address, { standbys }] of inventory.settings)
      if (standbys?.includes(removed))
        clock.defer(() => void coordinator.updateAddress(address, { standbys: [] }, "operator"));
  }
}

export function reboot(world: World, host: Host, forMs: number): () => void {
  const coordinator = world.coordinators.get(host.name);
  part(world, host, forMs);
  host.cutPower();
  coordinator?.crash();
  if (hasOnlyStore(world, host)) world.store.stop();
  return () => {
    world.store.isUp = true;
    for (const { stream } of world.nodes) if (stream?.to === coordinator) stream?.reset();
    if (coordinator !== undefined) world.startCoordinator(host.name);
    host.start();
  };
}

function cutOff(cable: Host["lan"]["cable"]): Incident {
  return (world, host, forMs) => {
    part(world, host, forMs);
    host.lan.cable = cable;
    return () => Object.assign(host.lan, { cable: "plugged" });
  };
}

/** A host always reaches itself, so a single control host keeps leading. */
export function part(world: World, host: Host, forMs: number): void {
  const others = world.layout.instances.filter((name) => name !== host.name);
  const peers = hasOnlyStore(world, host) ? others : [...others, storeHost];
  world.network.disturb({ kind: "partition", host: host.name, peers, untilMs: world.clock.monotonicMs() + forMs });
}

type Request = (world: World, leader: Coordinator, idempotencyKey: string) => Promise<Result<unknown>> | undefined;

const usual: RemapPolicy = { ...defaultPolicy, lingerMs: 500 };
const returning = { checks: ["tcp:443"], onFailure: "return" } as const;

export const requests = {
  remap: remapWith({}),
  share: remapWith({ sharePercent: 20 }),
  canary: remapWith({ sharePercent: 20, ...returning }),
  affinity: remapWith({ clientAffinityMs: 0 }),
  evacuate({ random, layout }, { evacuations }, idempotencyKey) {
    const [source = "", policy] = [random.pick(layout.instances), { ...usual, ...(random.chance(0.5) && returning) }];
    return evacuations.start({
      source,
      to: [],
      policy,
      parallel: 2,
      confirmed: [],
      idempotencyKey,
      requestedBy: "operator",
    });
  },
} as const satisfies Record<string, Request>;

function remapWith(options: Partial<RemapPolicy>): Request {
  return ({ random, layout, ledger }, leader, idempotencyKey) => {
    const chosen = random.pick(layout.addresses);
    if (chosen === undefined) return undefined;
    const holder = ledger.newestFlipped(chosen.address)?.target ?? chosen.instance;
    const target = random.pick(layout.instances.filter((name) => name !== holder)) ?? "";
    const policy = { ...usual, ...options };
    return leader.createRemap({ address: chosen.address, target, policy, requestedBy: "operator", idempotencyKey });
  };
}
