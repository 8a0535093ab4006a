/** One table of faults for both rule sets in which hosts ask their peers. A fault that was mended in one must not stay in the other. */
import { setTimeout as pass } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Host } from "../../support/topology.ts";
import { untilWithin } from "../../support/until.ts";
import { flushRuleset } from "../balanced/site.ts";
import { floatingAddress, type Subject, service } from "./subjects.ts";

const until = untilWithin(60_000);
/** The length of a fault. It is longer than the timers by which a kernel takes a peer for dead. */
const faultMs = 2_500;
const both = ["tcp", "udp"] as const;

const outcome = ({ addresses }: Subject, protocols: readonly string[], end = "ok") =>
  Object.fromEntries(protocols.map((protocol) => [`${protocol} ${end}`, 2 * addresses.length]));

async function open(subject: Subject, group: string) {
  expect(await subject.client.call("open", group, subject.addresses, 2)).toEqual(outcome(subject, both));
}

async function expectKept(subject: Subject, protocols: readonly ("tcp" | "udp")[] = both) {
  expect(await subject.client.call("echo", "old", { protocols })).toEqual(outcome(subject, protocols));
}

/** The target asks its peer about a new flow's datagram. Without an agent, its kernel also sends a probe. */
const provokeProbe = ({ client, addresses }: Subject) =>
  client.call("open", "probe", addresses, 1, { protocols: ["udp"], waitMs: 300 });

const hasElements = (host: Host, sets: string) =>
  new RegExp(`set (${sets})\\w* \\{[^}]*elements`).test(host.sh("nft list ruleset"));
const doubtsPeer = (host: Host) => hasElements(host, "unanswered|port_silent|dead|skipped");

const untilProbeReturns = (subject: Subject) =>
  until("the peer's answer", () => provokeProbe(subject).then(() => !doubtsPeer(subject.target)));

/** Leaves out the guard tables, which no flush removes, and a keep-alive table, which exists only for a moment. */
const tablesOf = (host: Host) =>
  host.sh("nft list tables").match(/^table \w+ baton_(floating|services|services_tunnels)$/gm) ?? [];

/** Returns a function that says whether baton's tables are back. */
function flush(host: Host) {
  const tables = tablesOf(host);
  expect(tables).not.toEqual([]);
  host.sh(flushRuleset);
  return () => tablesOf(host).length === tables.length;
}

async function moveWithoutAgents(subject: Subject) {
  await subject.killAgents();
  await until("the end of the agent's reports", () => !hasElements(subject.target, "asking"));
  subject.moveTo("target");
}

/** Each begins with the group "old" at the source, which has the address. */
const faults: Record<string, (subject: Subject) => Promise<void>> = {
  async "lost probes"(subject) {
    await moveWithoutAgents(subject);
    subject.source.unplug();
    await Promise.all(subject.lostProbesMs.map((atMs) => pass(atMs).then(() => provokeProbe(subject))));
    subject.source.plugIn();
    expect(doubtsPeer(subject.target)).toBe(true);
    await pass(faultMs);
    await expectKept(subject, subject.robustProtocols);
    await untilProbeReturns(subject);
    await expectKept(subject);
    await subject.startAgents();
  },
  async "a paused peer"(subject) {
    subject.moveTo("target");
    await expectKept(subject);
    subject.signalAgent("source", "SIGSTOP");
    subject.source.unplug();
    await pass(faultMs);
    subject.source.plugIn();
    subject.signalAgent("source", "SIGCONT");
    await until("the peer's answer", () => !doubtsPeer(subject.target));
    await expectKept(subject);
  },
  async "a peer that returns while no agent runs"(subject) {
    await open(subject, "active");
    await moveWithoutAgents(subject);
    subject.source.unplug();
    const active = await subject.client.call("echo", "active", { protocols: ["tcp"], waitMs: 60_000 });
    expect(active).toEqual(outcome(subject, ["tcp"], "reset"));
    subject.source.plugIn();
    await untilProbeReturns(subject);
    await expectKept(subject);
    await subject.startAgents();
  },
  async "a saved ruleset"(subject) {
    subject.moveTo("target");
    await expectKept(subject);
    subject.source.sh('(echo "flush ruleset"; nft -s list ruleset) | nft -f -');
    await expectKept(subject);
  },
  async "a flushed ruleset"(subject) {
    subject.moveTo("target");
    await expectKept(subject);
    for (const host of [subject.target, subject.source]) {
      await until("the rules", flush(host));
      await expectKept(subject, subject.robustProtocols);
    }
  },
  async "packets that arrive between a flush and its repair (Q9)"(subject) {
    const { client, target, addresses } = subject;
    subject.moveTo("target");
    await expectKept(subject);
    subject.signalAgent("target", "SIGSTOP");
    const isRestored = flush(target);
    const segments = client.call("echo", "old", { protocols: ["tcp"], waitMs: 60_000 });
    const protocols = subject.robustProtocols.filter((protocol) => protocol !== "tcp");
    const datagrams = await client.call("echo", "old", { protocols, waitMs: 300 });
    const opened = await client.call("open", "new", addresses, 2, { protocols: ["tcp"] });
    subject.signalAgent("target", "SIGCONT");
    expect(await segments).toEqual(outcome(subject, ["tcp"]));
    expect(datagrams).toEqual(outcome(subject, protocols, "silent"));
    expect(opened).toEqual(outcome(subject, ["tcp"]));
    await until("the rules", isRestored);
    await expectKept(subject, subject.robustProtocols);
  },
};

describe.each([
  ["a floating address", floatingAddress],
  ["a Service", service],
])("the old connections of %s", (_, start) => {
  const resources = new AsyncDisposableStack();
  let subject: Subject;
  beforeAll(async () => {
    subject = await start(resources);
  });
  afterAll(() => resources.disposeAsync());

  it.each(Object.entries(faults))("survive %s", async (_, happen) => {
    subject.moveTo("source");
    await open(subject, "old");
    await subject.untilReady();
    await happen(subject);
  });
});
