/**
 * The chaos run on two machines that are instances, standbys and the control host. In each round an incident hits an open
 * request. The rounds have every pair of them once, and CHAOS_SEED decides the order and the hosts.
 */
import { randomInt } from "node:crypto";
import { expect, it, vi } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { Client } from "../../../services/lab/traffic/driver.ts";
import { Random } from "../../simulation/random.ts";
import {
  address,
  CoveringPair,
  type Fault,
  type Machine,
  otherOf,
  patiently,
} from "../../system/edges/covering-pair.ts";
import { backUp, restore } from "../../system/secure/restoring.ts";
import { TypedCluster } from "../../system/secure/typed-cluster.ts";
import { readSettings } from "./plan.ts";

const { seed } = readSettings(process.env, randomInt(1, 2 ** 31));
/** For a busy machine. test/soak/floating/alone/covering-pair.test.ts compares the time with keepalived's. */
const outageMaxMs = 15_000;
const visitsInRow = 20;

/** Each command returns when the source is free, or can't become free. */
const requests: Record<string, (holder: Machine) => string[] | undefined> = {
  none: () => undefined,
  share: (holder) => ["remap", address, "--to", otherOf(holder), "--share", "20%"],
  evacuation: (holder) => ["evacuate", holder],
};

interface Incident {
  readonly endsConnections: boolean;
  readonly host?: Machine;
  /** Returns what ends it. */
  begin(pair: CoveringPair, host: Machine, backup: string): Promise<() => Promise<unknown>>;
}

const ofHost = (fault: Fault): Incident => ({
  endsConnections: fault === "killed",
  begin: (pair, host) => pair.fail(host, fault).then(() => () => pair.mend(host, fault)),
});
/** The server accepts no new connection. The rule is no firewall, so it follows those that pass connections on. */
const hang =
  "table inet sick { chain c { type filter hook input priority 2147483646; tcp dport { 7000-7003, 8080 } tcp flags == syn drop; }; }";

const incidents: Record<string, Incident> = {
  reboot: ofHost("killed"),
  unplugged: ofHost("unplugged"),
  sick: {
    endsConnections: false,
    begin: (pair, host) =>
      pair.exec(host, "nft", hang).then(() => () => pair.exec(host, "nft", "delete table inet sick")),
  },
  restore: {
    endsConnections: true,
    host: "vm-a",
    async begin({ cluster }, host, backup) {
      await cluster.destroy(host);
      return () => cluster.powerOn(host).then(() => restore(cluster, host, backup));
    },
  },
};

it(`incidents leave one working holder and true reports, with CHAOS_SEED=${seed} (V8, W8, W9, X9)`, {
  timeout: 1_800_000,
}, async () => {
  const random = new Random(seed);
  await using cluster = await TypedCluster.create({ name: "baton-t-incidents", controlHosts: 0, edge: "lan" });
  const pair = new CoveringPair(cluster);
  await pair.start();
  await cluster.client.close(await pair.connect());
  await cluster.done("vm-a", ["addresses", "set", address, "--check", "tcp:8080"]);
  await pair.guard();
  const backup = await backUp(cluster, "vm-a");
  const rounds = Object.entries(requests).flatMap((request) =>
    Object.entries(incidents).map((incident) => [...request, ...incident] as const),
  );
  while (rounds.length > 0)
    for (const [requestName, request, incidentName, incident] of rounds.splice(random.below(rounds.length), 1)) {
      const [holder, host] = [await onlyHolder(pair), incident.host ?? random.pick<Machine>(["vm-a", "vm-b"])];
      process.stdout.write(`holder ${holder}, request ${requestName}, ${incidentName} at ${host}\n`);
      await round(pair, { holder, command: request(holder), incident, host, backup }).catch((error: unknown) => {
        process.stdout.write(cluster.logEnds());
        throw error;
      });
    }
});

interface Round {
  readonly holder: Machine;
  readonly command: string[] | undefined;
  readonly incident: Incident;
  readonly host: Machine;
  readonly backup: string;
}

async function round(pair: CoveringPair, { holder, command, incident, host, backup }: Round): Promise<void> {
  const { cluster } = pair;
  const remaps = () => cluster.eventually<(RemapJson & { flowsUnknown?: true })[]>("vm-a", ["remaps"]);
  const earlier = new Set((await remaps()).map(({ id }) => id));
  const [old, survivor] = [await pair.connect(), otherOf(host)];
  const isUsed = async () =>
    (await pair.has(holder)) || (await pair.exec(holder, "ss", "-Htn", "state", "established", "src", address)) !== "";
  // The command dies with vm-a.
  const isFalselyFree =
    command &&
    cluster.run("vm-a", [...command, "--yes", "--linger", "1s", "--wait", "completed"]).then(
      ({ code }) => code === 0 && isUsed(),
      () => false,
    );
  if (command) await expect.poll(remaps, patiently).toContainEqual(expect.objectContaining({ phase: "draining" }));

  const end = await incident.begin(pair, host, backup);
  await untilServed(cluster, survivor);
  const meanwhile = `after ${old}`;
  await cluster.client.open({ group: meanwhile, kind: "push", to: address, count: 20, intervalMs: 100 });
  using _questions = pair.provoke();
  await end();
  await cluster.serve();
  await vi.waitFor(async () => expect(await pair.status()).toContain("is healthy"), patiently);
  await onlyHolder(pair);
  await cluster.expectAlive(meanwhile, survivor);
  const areLost = incident.endsConnections && host === holder;
  if (!areLost) await cluster.expectAlive(old, holder);

  for (const group of [old, meanwhile]) await cluster.client.close(group);
  for (const { id, phase } of await remaps())
    if (phase === "draining") await cluster.run("vm-a", ["remaps", "share", id, "100%"]);
  expect(await isFalselyFree, "exit code 0 for a host that is in use").toBeFalsy();
  await pair.settled(await onlyHolder(pair));
  const reports = (await remaps()).filter(({ id, source }) => !earlier.has(id) && source === holder);
  const admitsLoss = reports.some(({ flows, flowsUnknown }) => flows.lost > 0 || (areLost && flowsUnknown));
  expect(admitsLoss, JSON.stringify(reports)).toBe(areLost);
}

async function untilServed(cluster: TypedCluster, server: Machine): Promise<void> {
  await using client = new Client(cluster.inside("client1"));
  await client.visit(address, 50);
  // A visit that hangs is missing in the report, so the last ones must also follow each other closely.
  const works = async () => {
    const last = (await client.report()).visits.toSorted((a, b) => a.atMs - b.atMs).slice(-visitsInRow);
    const spanMs = (last.at(-1)?.atMs ?? 0) - (last[0]?.atMs ?? 0);
    return last.filter((visit) => visit.server === server).length === visitsInRow && spanMs < visitsInRow * 75;
  };
  await vi.waitUntil(works, { timeout: outageMaxMs, interval: 200 });
}

function onlyHolder(pair: CoveringPair): Promise<Machine> {
  const find = async (): Promise<Machine | false> => {
    const [a, b] = await Promise.all([pair.has("vm-a"), pair.has("vm-b")]);
    return a !== b && (a ? "vm-a" : "vm-b");
  };
  return vi.waitUntil(find, { timeout: outageMaxMs, interval: 200 });
}
