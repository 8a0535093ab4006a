/** What can be wrong with a cluster: one entry of {@link checks} for each kind. Pure. */

import { type Cause, troublesIn } from "../api/cause.ts";
import { logCommand } from "../api/log-command.ts";
import type { ShardCopies } from "../api/status.ts";
import { brokenPaths } from "./broken-paths.ts";
import { clientsUnserved, unservedCause } from "./clients.ts";
import { cloneCause, clones } from "./clones.ts";
import { certificatesFinding, clocksFinding, hasDateFault, nodeRoles } from "./dates.ts";
import { drainedAndFree, drainedButNeeded, leftInOrder, stillDraining } from "./drained-hosts.ts";
import type { Facts, NodeFacts } from "./facts.ts";
import { abortedCause, failoversAbort } from "./failovers.ts";
import { isRunning, type Layout, validCertificates } from "./layout.ts";
import type { Observation } from "./observation.ts";
import { serviceTroubles } from "./service-troubles.ts";
import { count, listed, subject } from "./words.ts";

/** `failure`: remaps or packets have stopped. `warning`: they work, and something needs mending. `note`: nothing is wrong. */
export const severities = ["failure", "warning", "note"] as const;
export type Severity = (typeof severities)[number];

export interface Finding extends Observation {
  /** Stays the same in later versions, unlike the texts. */
  readonly id: string;
  readonly severity: Severity;
}

type Check = readonly [id: string, Severity, (facts: Facts, layout: Layout) => Observation | undefined];

const dayMs = 86_400_000;
/** A node renews its certificate 20 days before it expires. */
const nodeExpiryMs = 10 * dayMs;
const personExpiryMs = 30 * dayMs;
const authorityExpiryMs = 90 * dayMs;
const remapWaitMs = 60_000;

export const storeLostAdvice = 'follow "The store was lost" in docs/runbook.md';

export const moverAdvice = "check on each host that keepalived, or what else moves the address, and baton's agent run";

/** Of the same severity, the earlier ones are shown first. */
const checks: readonly Check[] = [
  ["no-leader", "failure", noLeader],
  ["held-back", "failure", ({ nodes }) => nodes && heldBack(nodes)],
  ["no-gateway-connected", "failure", noGatewayConnected],
  ["shards-without-copy", "failure", shardsWithoutCopy],
  ["clients-unserved", "failure", clientsUnserved],
  ["failover-aborts", "failure", failoversAbort],
  ["remaps-stalled", "failure", remapsStalled],
  ["drained-but-needed", "warning", drainedButNeeded],
  ["service-troubles", "warning", (_facts, layout) => serviceTroubles(layout)],
  ["clocks-differ", "warning", clocksFinding],
  ["certificates-invalid", "warning", certificatesFinding],
  ["control-hosts-change", "warning", controlHostsChange],
  ["store-empty", "warning", storeEmpty],
  ["services-down", "warning", servicesDown],
  ["agents-down", "warning", agentsDown],
  ["paths-broken", "warning", ({ control }) => brokenPaths(control, false)],
  ["coordinators-not-ready", "warning", coordinatorsNotReady],
  ["store-copies", "warning", storeCopies],
  ["shard-copies", "warning", shardCopies],
  ["nats-users-outdated", "warning", natsUsersOutdated],
  ["nats-too-old", "warning", (facts, layout) => (hasCopies(facts) ? natsTooOld(facts, layout) : undefined)],
  ["clones", "warning", clones],
  ["gateways-down", "warning", gatewaysDown],
  ["floating-unheld", "warning", floatingUnheld],
  ["node-troubles", "warning", nodeTroubles],
  ["udp-blocked", "warning", ({ control }) => brokenPaths(control, true)],
  ["remaps-waiting", "warning", remapsWaiting],
  ["certificates-expire", "warning", certificatesExpire],
  ["authority-expires", "warning", authorityExpires],
  ["still-draining", "note", stillDraining],
  ["drained-and-free", "note", drainedAndFree],
  ["left-in-order", "note", leftInOrder],
  ["store-adopted", "note", storeAdopted],
  ["no-nodes", "note", noNodes],
  ["nats-too-old-to-grow", "note", (facts, layout) => (hasCopies(facts) ? undefined : natsTooOld(facts, layout))],
  ["people-expire", "note", peopleExpire],
  ["old-coordinator", "note", oldCoordinator],
];

/** The most severe first. */
export function findingsOf(facts: Facts, layout: Layout): readonly Finding[] {
  const found = checks.flatMap(([id, severity, check]) => {
    const observed = check(facts, layout);
    return observed === undefined ? [] : [{ id, severity, ...observed }];
  });
  return severities.flatMap((severity) => found.filter((one) => one.severity === severity));
}

function noLeader({ nodes, control }: Facts, layout: Layout): Observation | undefined {
  if (nodes !== undefined) return undefined;
  const effect = "No remap can begin or go on. The nodes keep forwarding packets.";
  const troubled = troubledControlHosts(layout);
  if (troubled.length > 0 && 2 * troubled.length >= layout.coordinators.length)
    return { text: `No coordinator leads. ${effect}`, next: mendFirst(troubled) };
  if (control.storeTrouble !== "" && control.controlChange !== undefined)
    return {
      text: `The store is closed or down while the control hosts change. ${effect}`,
      next: "ask again in a minute",
    };
  if (control.storeTrouble !== "")
    return {
      text: `${control.coordinator} can't use the store: ${control.storeTrouble}. ${effect}`,
      next: storeAdvice(layout),
    };
  const cause = control.leader === "" ? "No coordinator leads." : `The leader ${control.leader} does not answer.`;
  return {
    text: `${cause} ${effect}`,
    next: `ask again in ten seconds; then read /readyz and the log of each coordinator:  ${logCommand("coordinator")}`,
  };
}

function troubledControlHosts({ coordinators }: Layout): readonly string[] {
  return coordinators.filter((one) => isRunning(one) && one.trouble !== undefined).map(({ host }) => host);
}

function mendFirst(hosts: readonly string[]): string {
  return `mend the trouble of ${listed(hosts)} first`;
}

/** A server whose disk stalls still answers, and its host needs some seconds to name the disk. */
function storeAdvice(layout: Layout): string {
  const troubled = troubledControlHosts(layout);
  const silent = layout.natsServers.filter(({ host, version }) => version === "" && !troubled.includes(host));
  if (silent.length > 0 || layout.natsServers.length === 0)
    return "start NATS; of several servers, more than half must run. If its data is lost:  baton restore FILE";
  return `ask again in ten seconds; then read the log of each NATS server:  ${logCommand("nats")}`;
}

function controlHostsChange({ control: { controlChange } }: Facts): Observation | undefined {
  if (controlChange === undefined) return undefined;
  return {
    text: `The control hosts change: ${controlChange}.`,
    next: "if this lasts, run  baton status  on each control host, which knows what its own step waits for",
  };
}

export function heldBack({ instances, gateways }: Pick<NodeFacts, "instances" | "gateways">): Observation | undefined {
  const nodes = [...gateways, ...instances].filter((node) => node.heldBack !== undefined);
  if (nodes.length === 0) return undefined;
  const names = nodes.map(({ name }) => name);
  const causes = distinctCauses(nodes.map(({ heldBackCause }) => heldBackCause));
  const rollCall = nodes.find(({ heldBackCause }) => heldBackCause === "roll-call")?.heldBack;
  if (rollCall !== undefined) {
    const [reason, next = ""] = rollCall.split(": ");
    return {
      text: `No node gets a new configuration, because ${reason}. The nodes keep their last rules.`,
      next,
      causes,
    };
  }
  return {
    text: `${subject(names, "is", "are")} held back, because the store lacks what the nodes have. The store may be lost or outdated. The nodes keep their last rules, and remaps are refused.`,
    next: storeLostAdvice,
    causes,
  };
}

function distinctCauses(all: readonly (Cause | undefined)[]): readonly Cause[] {
  return [...new Set(all.map((cause) => cause ?? "other"))];
}

function noGatewayConnected({ nodes }: Facts): Observation | undefined {
  const gateways = nodes?.gateways ?? [];
  if (gateways.length === 0 || gateways.some(({ connected }) => connected)) return undefined;
  return {
    text: "No gateway is connected. Remaps are refused, and packets pass only if a gateway's host is still up.",
    next: `start the gateway on ${listed(gateways.map(({ name }) => name))}`,
  };
}

function shardsWhere({ control }: Facts, holds: (group: ShardCopies) => boolean) {
  const groups = control.shards.filter(holds);
  const absent = groups.flatMap(({ assigned, serving }) => assigned.filter((name) => !serving.includes(name)));
  return { shards: groups.reduce((sum, { shards }) => sum + shards, 0), absent };
}

function shardsWithoutCopy(facts: Facts): Observation | undefined {
  if (facts.control.shards.length === 0 && facts.nodes !== undefined)
    return { text: "No tracker has shards yet, so no remap can complete.", next: "start a tracker, or wait for it" };
  const { shards, absent } = shardsWhere(facts, ({ serving }) => serving.length === 0);
  if (shards === 0) return undefined;
  return {
    text: `No tracker answers for ${count(shards, "shard")}, so remaps of the addresses in there wait.`,
    next: `start ${listed(absent)}, or watch the copies catch up:  baton cluster shards`,
  };
}

function shardCopies(facts: Facts): Observation | undefined {
  const { shards, absent } = shardsWhere(
    facts,
    ({ assigned, serving }) => serving.length > 0 && serving.length < assigned.length,
  );
  if (shards === 0) return undefined;
  return {
    text: `The copy at ${listed(absent)} is missing or behind for ${count(shards, "shard")}.`,
    next: "baton cluster shards",
  };
}

function isStoreEmpty({ nodes }: Facts): boolean {
  return nodes !== undefined && nodes.instances.length + nodes.gateways.length === 0;
}

function joinedNodes(facts: Facts): readonly string[] {
  return validCertificates(facts).flatMap(({ role, name }) => (role === "agent" || role === "gateway" ? [name] : []));
}

function storeEmpty(facts: Facts): Observation | undefined {
  const joined = joinedNodes(facts);
  if (!isStoreEmpty(facts) || joined.length === 0) return undefined;
  return {
    text: `The store is empty, although ${subject(joined, "has", "have")} joined.`,
    next: `start the agents and gateways. If they have run before, ${storeLostAdvice}`,
  };
}

function noNodes(facts: Facts): Observation | undefined {
  if (!isStoreEmpty(facts) || joinedNodes(facts).length > 0) return undefined;
  const add = facts.access === undefined ? "start them" : "baton nodes add NAME --role agent";
  return { text: "The store is empty: no agent or gateway has connected yet.", next: `in a new cluster:  ${add}` };
}

function servicesDown({ access, control }: Facts, layout: Layout): Observation | undefined {
  const { coordinators, trackers, natsServers } = layout;
  const down = [
    ...[...coordinators, ...trackers].filter((one) => !isRunning(one)).map(({ host, role }) => ({ host, what: role })),
    ...natsServers.filter(({ version }) => version === "").map(({ host }) => ({ host, what: "NATS server" })),
  ];
  const hosts = [...new Set(down.map(({ host }) => host))];
  const [first] = hosts;
  if (first === undefined) return undefined;
  const onHost = (host: string): string[] => down.filter((one) => one.host === host).map(({ what }) => what);
  const text =
    hosts.length === 1
      ? `On ${first}, the ${subject(onHost(first), "does", "do")} not answer.`
      : `Services don't answer on ${listed(hosts.map((host) => `${host} (${onHost(host).join(", ")})`))}.`;
  if (control.controlChange !== undefined && control.storeTrouble !== "")
    return { text, next: "services may wait for the store: ask again when it is open" };
  if (hosts.every((host) => troubledControlHosts(layout).includes(host))) return { text, next: mendFirst(hosts) };
  const start = down.length === 1 ? "start it" : "start them";
  if (access === undefined) return { text, next: start };
  // Only a control host has both a coordinator and a tracker.
  const own = [...coordinators, ...trackers].filter(({ host }) => host === first);
  const isOnly = coordinators.every(({ host }) => host === first);
  if (isOnly || own.some(isRunning) || own[0] === undefined) return { text, next: start };
  const removal = `baton nodes remove ${own.length > 1 ? `${first} --dead` : own[0].name}`;
  return { text, next: `${start}. If ${first} is gone for good:  ${removal}` };
}

function coordinatorsNotReady({ nodes, control }: Facts, { coordinators }: Layout): Observation | undefined {
  const names = coordinators.filter(({ state }) => state === "not-ready").map(({ name }) => name);
  // Without a leader no coordinator is ready, and the leader is not while nodes are held back.
  if (names.length === 0 || nodes === undefined || heldBack(nodes) !== undefined) return undefined;
  const cause = control.storeTrouble === "" ? "" : ` ${control.coordinator} reports: ${control.storeTrouble}.`;
  return { text: `${subject(names, "is", "are")} not ready to lead.${cause}`, next: "read the reason at /readyz" };
}

function hasCopies({ control }: Facts): boolean {
  return control.streams.some(({ wanted }) => wanted > 1);
}

function storeCopies({ control, nodes, isPartial }: Facts, layout: Layout): Observation | undefined {
  if (control.streams.length === 0 && nodes !== undefined && !isPartial)
    return {
      text: "NATS has not said which copies the store has.",
      next: `ask again; then read the logs of the NATS servers:  ${logCommand("nats")}`,
    };
  const lacking = control.streams.filter(({ wanted, current }) => current.length < wanted);
  if (lacking.length === 0) return undefined;
  const behind = lacking.flatMap((stream) => stream.behind.map(layout.hostOfNats));
  const which = lacking.length === control.streams.length ? "every stream" : listed(lacking.map(({ name }) => name));
  const where = behind.length === 0 ? "" : ` on ${listed(behind)}`;
  const text = `A copy of ${which} is missing or behind${where}.`;
  const alone = lacking.flatMap(({ current }) => (current.length === 1 ? current.map(layout.hostOfNats) : []));
  if (behind.length > 0 || alone.length === 0)
    return {
      text,
      next: `a NATS server that runs catches up by itself; if it does not, read its log:  ${logCommand("nats")}`,
    };
  return {
    text,
    next: `the leader adds copies, or  ${logCommand("coordinator")}  on its host shows why it can't. If nothing changes for a minute, restart nats-server on ${listed(alone)}`,
  };
}

function natsUsersOutdated({ access }: Facts): Observation | undefined {
  if (access === undefined || access.natsOutdated.length === 0) return undefined;
  return {
    text: `NATS at ${listed(access.natsOutdated)} has not loaded the present members, so it may admit revoked ones and refuse new ones.`,
    next: `on that host, start or upgrade the coordinator, and read nats-server's log:  ${logCommand("nats")}`,
  };
}

function natsTooOld({ natsUpgradeAdvice }: Facts, { natsServers }: Layout): Observation | undefined {
  const old = natsServers.filter(({ tooOldForCopies }) => tooOldForCopies);
  if (old.length === 0) return undefined;
  const versions = listed(old.map(({ version }) => version));
  const hosts = listed(old.map(({ host }) => host));
  return {
    text: `nats-server ${versions} on ${hosts} is too old for several copies of the store.`,
    next: natsUpgradeAdvice,
  };
}

function gatewaysDown({ nodes, access }: Facts): Observation | undefined {
  const gateways = nodes?.gateways ?? [];
  const down = gateways.filter(({ connected }) => !connected).map(({ name }) => name);
  if (down.length === 0 || down.length === gateways.length) return undefined;
  const removal = access === undefined ? "" : `  If it is off for good:  baton nodes remove ${down[0]} --dead`;
  return {
    text: `The ${down.length === 1 ? "gateway" : "gateways"} ${subject(down, "is", "are")} not connected, and remaps need every gateway.`,
    next: `start the service. If its host is off:  baton gateways rm ${down[0]}${removal}`,
  };
}

function agentsDown(facts: Facts): Observation | undefined {
  const down = (facts.nodes?.instances ?? []).filter((one) => !one.connected && !one.leftInOrder);
  if (down.length === 0) return undefined;
  const addresses = down.reduce((sum, one) => sum + one.addresses.length, 0);
  const names = down.toSorted((a, b) => b.addresses.length - a.addresses.length).map(({ name }) => name);
  const held = addresses === 0 ? "" : `, with ${count(addresses, "public address", "public addresses")}`;
  const gone = facts.access === undefined ? `baton instances rm ${names[0]}` : `baton nodes remove ${names[0]} --dead`;
  const effect = addresses === 0 ? "" : ` If ${names[0]} is down, its clients are not served.`;
  const text = `${subject(names, "is", "are")} not connected${held}.${effect}`;
  const move = addresses === 0 ? "" : ` To move its addresses away:  baton evacuate ${names[0]} --no-follow `;
  if (names.every((name) => hasDateFault(facts, name))) return { text };
  return { text, next: `start the agent.${move} If its host is off for good:  ${gone}` };
}

function floatingUnheld({ nodes }: Facts): Observation | undefined {
  const unheld = (nodes?.floating ?? []).filter(
    ({ hosts }) => !hosts.some(({ connected, holds }) => connected && holds),
  );
  if (unheld.length === 0) return undefined;
  return { text: `No connected instance holds ${listed(unheld.map(({ address }) => address))}.`, next: moverAdvice };
}

const causesWithFindings: readonly Cause[] = [unservedCause, cloneCause, abortedCause];
/** The leader lists these at a holder that may have failed. The other troubles of a disconnected node may be out of date. */
const failoverCauses: readonly Cause[] = ["failover-blocked", "no-standby"];

function nodeTroubles({ nodes }: Facts): Observation | undefined {
  const all = [...(nodes?.gateways ?? []), ...(nodes?.instances ?? [])];
  const [first, ...others] = all
    .map((node) => ({
      name: node.name,
      troubles: troublesIn(node).filter(({ cause }) =>
        node.connected ? !causesWithFindings.includes(cause) : failoverCauses.includes(cause),
      ),
    }))
    .filter(({ troubles }) => troubles.length > 0);
  if (first === undefined) return undefined;
  const more =
    others.length === 0
      ? ""
      : ` ${subject(
          others.map(({ name }) => name),
          "has",
          "have",
        )} troubles too.`;
  return {
    text: `${first.name}: ${first.troubles[0]?.text}.${more}`,
    next: `baton instances  ${nodes?.gateways.length ? "and  baton gateways  list" : "lists"} all troubles`,
    causes: distinctCauses([first, ...others].flatMap(({ troubles }) => troubles).map(({ cause }) => cause)),
  };
}

function remapsStalled({ nodes }: Facts): Observation | undefined {
  const stalled = (nodes?.openRemaps ?? []).filter(({ stall }) => stall !== undefined);
  const [first] = stalled;
  if (first === undefined) return undefined;
  return {
    text: `The old connections of ${count(stalled.length, "remap")} don't work: ${first.stall?.message}.`,
    next: `baton remaps show ${first.id}  and "Old connections stall" in docs/runbook.md`,
  };
}

function remapsWaiting({ nodes, nowMs }: Facts): Observation | undefined {
  // A drain takes as long as its connections last.
  const waits = (nodes?.openRemaps ?? [])
    .filter(({ phase }) => phase !== "draining")
    .flatMap(({ id, waitingFor }) => waitingFor.map((wait) => ({ id, ...wait })))
    .filter(({ sinceMs }) => nowMs - sinceMs >= remapWaitMs);
  if (waits[0] === undefined) return undefined;
  const remaps = count(new Set(waits.map(({ id }) => id)).size, "remap has", "remaps have");
  const awaited = listed(waits.map(({ node, what }) => node || what));
  return {
    text: `${remaps} waited more than a minute for ${awaited}.`,
    next: `baton remaps show ${waits[0].id}`,
    causes: distinctCauses(waits.map(({ cause }) => cause)),
  };
}

/** Those whose newest certificate expires within the time, the earliest first. */
function expiring(facts: Facts, areNodes: boolean, withinMs: number) {
  const valid = validCertificates(facts).filter(({ role }) => nodeRoles.includes(role) === areNodes);
  const byAge = valid.toSorted((a, b) => a.expiresAtMs - b.expiresAtMs);
  const newest = new Map(byAge.map((one) => [`${one.role} ${one.name}`, one]));
  const soon = byAge.filter(
    (one) => newest.get(`${one.role} ${one.name}`) === one && one.expiresAtMs - facts.nowMs < withinMs,
  );
  const [first] = soon;
  if (first === undefined) return undefined;
  const when = `within ${daysUntil(facts, soon.at(-1)?.expiresAtMs ?? 0)}`;
  const names = listed(soon.map(({ name }) => name));
  const text =
    soon.length === 1 ? `The certificate of ${names} expires ${when}.` : `The certificates of ${names} expire ${when}.`;
  return { first, text };
}

function daysUntil({ nowMs }: Facts, atMs: number): string {
  return count(Math.max(1, Math.ceil((atMs - nowMs) / dayMs)), "day");
}

function certificatesExpire(facts: Facts): Observation | undefined {
  const found = expiring(facts, true, nodeExpiryMs);
  if (found === undefined) return undefined;
  const next = `a running service renews its certificate, so start it. If it is gone:  baton nodes revoke ${found.first.name}`;
  return { text: found.text, next };
}

function peopleExpire(facts: Facts): Observation | undefined {
  const found = expiring(facts, false, personExpiryMs);
  return found && { text: found.text, next: `baton users add ${found.first.name} --role ${found.first.role}` };
}

function storeAdopted({ control: { lastAdoption }, nowMs }: Facts): Observation | undefined {
  if (lastAdoption === undefined || nowMs - lastAdoption.atMs >= dayMs) return undefined;
  const addresses = count(lastAdoption.addresses, "public address", "public addresses");
  const time = new Date(lastAdoption.atMs).toISOString().slice(11, 16);
  return {
    text: `The store had lost writes. At ${time} UTC the leader took the records of ${addresses} from the nodes.`,
    next: storeLostAdvice,
  };
}

function authorityExpires(facts: Facts): Observation | undefined {
  const atMs = facts.control.authorityExpiresAtMs;
  if (atMs === 0 || atMs - facts.nowMs >= authorityExpiryMs) return undefined;
  return {
    text: `The cluster's CA expires within ${daysUntil(facts, atMs)}.`,
    next: "baton nodes rotate-authority",
  };
}

function oldCoordinator({ isPartial }: Facts): Observation | undefined {
  if (!isPartial) return undefined;
  return {
    text: "The coordinator is older than 0.3.0, and tells nothing about NATS and the copies of the store.",
    next: "upgrade the coordinators",
  };
}
