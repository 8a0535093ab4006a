/** The faults of the scenario `storage`, one entry each. An entry resolves when its fault has ended. */
import { markRestored } from "../../../../src/coordinator/store/stored-restores.ts";
import { connectionStreamName } from "../../../../src/core/api/connection-events.ts";
import type { AddressUpdate } from "../../../../src/core/api/requests.ts";
import { type Judge, namedWithinMs, servedWithinMs } from "./judge.ts";
import { groupPrefix, type Instance, type StorageWorld } from "./storage-world.ts";

export const storageFaults = {
  "stalled-disk": stallForAWhile,
  "dead-disk": stallForEver,
  "slow-disk": slowDown,
  "old-store": returnToOldStore,
  "replaced-group": replaceGroup,
} as const satisfies Record<string, (world: StorageWorld, judge: Judge) => Promise<void>>;

const bootMs = 3_000;
/** Time in which the hosts get a change, and report on it. */
const settleMs = 5_000;
/** A dead instance's remaps end within this time, and the leader forgets it. */
const forgottenWithinMs = 60_000;
const lookMs = 500;

function pass({ clock }: StorageWorld, ms: number): Promise<void> {
  return new Promise((resolve) => clock.after(ms, resolve));
}

async function until(world: StorageWorld, what: string, holds: () => unknown, withinMs: number): Promise<void> {
  for (let waitedMs = 0; !holds(); waitedMs += lookMs) {
    if (waitedMs >= withinMs) throw new Error(`gave up after ${withinMs / 1_000} s waiting for ${what}`);
    await pass(world, lookMs);
  }
}

function tell({ transcript }: StorageWorld, text: string): void {
  transcript.write(text, true);
}

/** Mostly the leader, or the holder with the copy of the shard. */
function someHost({ random, leaders, layout }: StorageWorld): string {
  const any = random.pick([...layout.coordinators, ...layout.instances]);
  return (random.chance(0.2) ? any : random.pick([leaders[0]?.name, layout.instances[0]])) ?? "";
}

/** Lets the time pass. Meanwhile the server of the first holder may stop. */
async function withStoppedServer(world: StorageWorld, judge: Judge, forMs: number): Promise<void> {
  const { random, agents } = world;
  const [holder] = agents;
  if (holder === undefined || random.chance(0.3)) return await pass(world, forMs);
  const afterMs = random.between(0, forMs / 3);
  await pass(world, afterMs);
  tell(world, `FAULT stopped-server: ${holder.name}`);
  judge.count("stopped-server");
  Object.assign(holder, { failsChecks: true }).report();
  await pass(world, forMs - afterMs);
  Object.assign(holder, { failsChecks: false }).report();
}

async function stallForAWhile(world: StorageWorld, judge: Judge): Promise<void> {
  const [host, forMs] = [someHost(world), world.random.pick([world.random.between(500, namedWithinMs), 50_000])];
  tell(world, `FAULT stalled-disk: ${host} (${Math.round(forMs)} ms)`);
  world.diskOf(host).stall();
  await withStoppedServer(world, judge, forMs);
  world.diskOf(host).resume();
}

/** The writes never return. In the end the operator boots the host with a copy of the disk. */
async function stallForEver(world: StorageWorld, judge: Judge): Promise<void> {
  const host = someHost(world);
  tell(world, `FAULT dead-disk: ${host}`);
  world.diskOf(host).stall();
  await withStoppedServer(world, judge, 50_000);
  tell(world, `${host} boots with another disk`);
  world.replaceDisk(host);
  const agent = world.agentNamed(host);
  if (agent === undefined) return await restartControlHosts(world, [host]);
  agent.cutPower();
  await pass(world, bootMs);
  agent.start();
}

async function slowDown(world: StorageWorld, judge: Judge): Promise<void> {
  const [host, writeMs] = [someHost(world), world.random.pick([10, 100, 300])];
  tell(world, `FAULT slow-disk: ${host} (${writeMs} ms for each write)`);
  world.diskOf(host).writeMs = writeMs;
  await withStoppedServer(world, judge, 50_000);
  world.diskOf(host).writeMs = 0;
}

/** The store stops with the last of the control hosts. `change` works on it before the coordinators start. */
async function restartControlHosts(
  world: StorageWorld,
  hosts: readonly string[],
  change?: () => Promise<void>,
): Promise<void> {
  const { store, history } = world;
  for (const host of hosts) world.coordinators.get(host)?.crash();
  if (hosts.length === world.layout.coordinators.length) {
    store.stop();
    history.bus.setConnected(false);
  }
  await pass(world, bootMs);
  store.isUp = true;
  await change?.();
  history.bus.setConnected(true);
  for (const { stream } of world.nodes) if (stream?.to.hasCrashed) stream.reset();
  for (const host of hosts) world.startCoordinator(host);
}

/** The store returns to a time before the operator has set the standbys or the checks. Then the holder fails. */
async function returnToOldStore(world: StorageWorld, judge: Judge): Promise<void> {
  const { random, store, history, layout } = world;
  const wanted: AddressUpdate = { ...someStandbys(world, judge), checks: ["tcp:443"] };
  const earlier = random.pick<AddressUpdate>([{ standbys: [], checks: [] }, { checks: [] }]);
  await set(world, earlier);
  await pass(world, settleMs);
  const kind = random.pick(["snapshot", "snapshot", "restore", "emptied"]);
  const [revision, sequence] = kind === "emptied" ? [0, 0n] : [store.revision, await history.lastSequence()];
  await pass(world, random.between(0, settleMs));
  await set(world, wanted);
  if (random.chance(0.3)) for (const address of layout.addresses) judge.connect(address);
  await pass(world, random.between(1_000, settleMs));
  tell(world, `FAULT old-store: ${kind}, without ${store.revision - revision} writes`);
  judge.count(kind);
  await restartControlHosts(world, layout.coordinators, async () => {
    store.returnTo(revision);
    history.bus.returnTo(connectionStreamName, sequence);
    world.ledger.hasLostWrites = true;
    const restore = { id: "1", needsReconnect: false, lost: [] };
    if (kind === "restore") await markRestored(store.connect(), restore, new AbortController().signal);
  });
  await pass(world, servedWithinMs);
  const hidden = await history.hiddenLoss(settleMs);
  if (hidden !== undefined) judge.fail("T17", hidden);
  await heedStatus(world, judge, wanted, "the store has lost writes");
  const holder = layout.addresses[0] && judge.serverOf(layout.addresses[0]);
  if (holder === undefined) return;
  tell(world, `FAULT stopped-server: ${holder.name}`);
  Object.assign(holder, { failsChecks: true }).report();
  await untilServed(world, judge);
  Object.assign(holder, { failsChecks: false }).report();
}

/** One after the other, each instance vanishes, and the group starts another. The standbys are the group, or names. */
async function replaceGroup(world: StorageWorld, judge: Judge): Promise<void> {
  const { random } = world;
  const chosen = someStandbys(world, judge);
  const isByName = chosen.standbys !== undefined;
  await set(world, chosen);
  await pass(world, settleMs);
  const first = [...world.agents];
  for (const instance of random.sample(first.length, first.length).flatMap((at) => first[at] ?? [])) {
    await replace(world, judge, instance);
    const standbys = world.livingAgents.map(({ name }) => name);
    const status = await judge.status();
    if (!isByName && !status.isHealthy) judge.fail("liveness", `${instance.name} is forgotten, and ${status.text}`);
    await heedStatus(world, judge, { standbys }, `the leader has forgotten ${instance.name}`);
  }
  // No instance of the beginning is left, and the failover must still work.
  const holder = world.layout.addresses[0] && judge.serverOf(world.layout.addresses[0]);
  if (holder === undefined) return;
  await replace(world, judge, holder);
  if (isByName) await set(world, { standbys: world.livingAgents.map(({ name }) => name) });
}

function someStandbys({ random, layout }: StorageWorld, judge: Judge): AddressUpdate {
  const isByName = random.chance(0.6);
  judge.count(isByName ? "named standbys" : "standby prefix");
  return isByName ? { standbys: layout.instances } : { standbyPrefix: groupPrefix };
}

async function replace(world: StorageWorld, judge: Judge, instance: Instance): Promise<void> {
  tell(world, `FAULT replaced-group: ${instance.name} vanishes`);
  world.terminate(instance);
  await untilServed(world, judge);
  tell(world, `${(await world.scaleOut()).name} joins`);
  await until(world, `${instance.name} to be forgotten`, () => world.isForgotten(instance), forgottenWithinMs);
  await pass(world, settleMs);
}

/** The judge's own limit comes first. */
function untilServed(world: StorageWorld, judge: Judge): Promise<void> {
  const isServed = (): boolean => world.layout.addresses.every((address) => judge.serverOf(address));
  return until(world, "a failover", isServed, 2 * servedWithinMs);
}

/** The operator repeats the settings only if the status names an address. Otherwise every failover must work. */
async function heedStatus(world: StorageWorld, judge: Judge, wanted: AddressUpdate, after: string): Promise<void> {
  const status = await judge.status();
  judge.circumstances = `. Before that ${after}, and ${status.text}`;
  if (status.isHealthy) return;
  if (!world.layout.addresses.some(({ address }) => status.names(address)))
    return judge.fail("unnamed cause", `${after}, and ${status.text}`);
  judge.count("named address");
  await set(world, wanted);
  await pass(world, settleMs);
}

/** The operator changes the settings of all addresses. */
async function set(world: StorageWorld, update: AddressUpdate): Promise<void> {
  tell(world, `REQUEST set ${JSON.stringify(update)}`);
  for (const { address } of world.layout.addresses) {
    const answer = await world.leaders[0]?.coordinator.updateAddress(address, update, "operator");
    if (!answer?.ok) throw new Error(`the settings are refused: ${answer?.error.message ?? "nobody leads"}`);
  }
}
