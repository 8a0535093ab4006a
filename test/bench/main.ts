/** `npm run bench -- NAME [--json]`: benchmarks on this machine. */

import { parseArgs } from "node:util";
import { addressesDefaults, addressesTable, benchAddresses } from "./addresses.ts";
import { alternativesDefaults, alternativesTable, benchAlternatives } from "./alternatives.ts";
import { armDefaults, armTable, benchArm } from "./arm.ts";
import { atRestDefaults, atRestTable, benchAtRest } from "./at-rest.ts";
import { benchBusy, busyDefaults, busyTable } from "./busy.ts";
import { benchCommands, commandsDefaults, commandsTable } from "./commands.ts";
import { benchComparing, comparingDefaults, comparingTable } from "./comparing.ts";
import { connectionsTable } from "./connections/report.ts";
import { benchConnections, connectionsDefaults } from "./connections.ts";
import { benchConsole, consoleDefaults, consoleTable } from "./console.ts";
import { benchDrain, drainDefaults, drainTable } from "./drain.ts";
import { benchEvents, eventsDefaults, eventsTable } from "./events.ts";
import { benchFailover, failoverDefaults, failoverTable } from "./failover.ts";
import { Installation } from "./floating/installation.ts";
import { benchFloating, floatingDefaults, floatingTable } from "./floating.ts";
import { benchFlush, flushDefaults, flushParts, flushTable } from "./flush.ts";
import { benchFollow, followDefaults, followParts, followTable } from "./follow.ts";
import {
  benchFollowedPackets,
  followedPacketsDefaults,
  followedPacketsTable,
  followedSetUps,
} from "./followed-packets.ts";
import { benchFootprint, footprintDefaults, footprintTable } from "./footprint.ts";
import { benchGateway, gatewayBenchTable, gatewayDefaults } from "./gateway.ts";
import { benchHistory, historyDefaults, historyTable } from "./history.ts";
import { benchKubernetes, kubernetesDefaults, kubernetesTable } from "./kubernetes.ts";
import { benchLanRemap, lanRemapDefaults, lanRemapTable } from "./lan-remap.ts";
import { benchOwners, ownersDefaults, ownersTable } from "./owners.ts";
import { benchPublish, publishDefaults, publishTable } from "./publish.ts";
import { benchReactions, reactionsDefaults, reactionsTable } from "./reactions.ts";
import { benchReadme, readmeTable } from "./readme.ts";
import { benchScale, scaleDefaults, scaleMeasurements, scaleTable } from "./scale.ts";
import { benchStore, storeDefaults, storeTable } from "./store.ts";
import { benchSwitch, switchDefaults, switchTable } from "./switch.ts";
import { benchTls, tlsPairs, tlsTable } from "./tls.ts";
import { trackerTable } from "./tracker/report.ts";
import { benchTracker, trackerDefaults } from "./tracker.ts";
import { benchUdp, udpDefaults, udpTable } from "./udp.ts";

const wrongUsage = 2;
const usage = `usage: npm run bench -- NAME [--json] [OPTIONS]

  readme   the README's figures except those of footprint: alternatives, the packets of floating, and at-rest
  alternatives  a planned move with keepalived alone, conntrackd, HAProxy and baton: broken connections, pause, cost at rest
             --moves ${alternativesDefaults.moves}  --rounds ${alternativesDefaults.rounds}  --seconds ${alternativesDefaults.seconds} (of the idle processes)
  follow   processor time of packets at an idle instance and during a drain, compared with plain routing
             --rounds ${followDefaults.rounds}  --only ${followParts.join("|")}
  floating floating addresses: processor time of packets, memory in a drain, resets after a peer's death
             --rounds ${floatingDefaults.rounds}  --deaths ${floatingDefaults.deaths}
  busy     a drain and a remap of ${busyDefaults.sizes.join(", ")} connections: memory, processor time, latency, a cut, beside ss
             --flows COUNT (one size)  --only ${busyDefaults.kinds.join("|")}  --seconds ${busyDefaults.seconds}  --peer FOLDER (another checkout)
  kubernetes  a node among 100, with 1,000 Services: processor time of packets, the agent's memory and writes
             --rounds ${kubernetesDefaults.rounds}  --seconds ${kubernetesDefaults.seconds} (of the idle agent)
  at-rest  an agent without a remap: processor time of a short connection, memory and processor time while idle
             --rounds ${atRestDefaults.rounds}  --rate ${atRestDefaults.rate} (connections per second)  --seconds ${atRestDefaults.seconds} (of the idle agent)
  footprint  a small cluster beside etcd and ulogd2, at ${footprintDefaults.rates.join(", ")} connections per second
             --seconds ${footprintDefaults.seconds} (at each rate)  --rate RATE (only this one)  --peer FOLDER (another installed package)
  reactions  time of a repair of flushed rules, a switch, a change of the leader and a failover, beside another checkout
             --rounds ${reactionsDefaults.rounds}  --peer FOLDER
  failover time until new connections work after the holder's death, compared with keepalived
             --deaths ${failoverDefaults.deaths}
  arm      a target that loads many flows: time, memory, verdicts on unknown packets
             --flows ${armDefaults.flows}
  publish  a source that publishes 100,000 connections: time, and the longest block of its event loop
             --rounds ${publishDefaults.rounds}
  udp      cost of many UDP flows in a remap, compared with as many TCP connections
             --flows ${udpDefaults.flows}  --pairs ${udpDefaults.pairs}
  events   cost of short connections for an agent: processor time, messages, lost events
             --rate ${eventsDefaults.rate} (connections per second)  --seconds ${eventsDefaults.seconds}
             --budget ${eventsDefaults.messagesPerSecond} (messages per second in the whole cluster)
  connections  connection events beside ulogd2 and conntrack -E: processor time, delay, lost events at the highest rate
             --rounds ${connectionsDefaults.rounds}  --rate ${connectionsDefaults.rate} (connections per second)  --seconds ${connectionsDefaults.seconds} (at the highest rate)
  comparing  an agent's comparison with the sockets: processor time with quiet connections, and of a short one beside a peer
             --flows ${comparingDefaults.flows}  --seconds ${comparingDefaults.seconds}  --rounds ${comparingDefaults.rounds}  --peer FOLDER (another checkout)
  history  processor time of baton flows --since in 250 MB of events: for one client, and with --by
             --rounds ${historyDefaults.rounds}  --rate ${historyDefaults.rate} (connections per second)  --only search  --peer FOLDER (another checkout)
  tracker  ingest, look-ups, memory and recovery of a tracker, compared with LevelDB alone and redis-server
             --flows ${trackerDefaults.flows}  --pairs ${trackerDefaults.pairs}
  gateway  cost of the hop through a gateway; with many addresses: time of a flip, processor time
             --mappings ${gatewayDefaults.mappings}
  scale    coordinators with many simulated nodes: takeover, remaps, memory
             --agents ${scaleDefaults.agents}  --addresses ${scaleDefaults.addresses}  --finished ${scaleDefaults.finished} (remaps that ended before)
             --coordinators ${scaleDefaults.coordinators}  --nats ${scaleDefaults.nats} (servers)
  console  the console beside many simulated nodes: time until it is usable and until a change shows, cost for the leader
             --agents ${consoleDefaults.agents}  --addresses ${consoleDefaults.addresses}  --seconds ${consoleDefaults.seconds} (with ten consoles)
  store    whether three copies of the store stay equal while NATS servers fail
             --faults ${storeDefaults.faults}
  commands time of baton --help, and from baton remap to the first connection at the target, compared with bare Node.js
             --rounds ${commandsDefaults.rounds}
  switch   switch time and longest delay of a remap with 1,000 connections, half of them busy
             --rounds ${switchDefaults.rounds}
  followed-packets  processor time of followed packets, beside another checkout
             --rounds ${followedPacketsDefaults.rounds}  --only ${followedSetUps.join("|")}  --peer FOLDER
  lan-remap  time of a remap between healthy hosts on a LAN, beside another checkout
             --rounds ${lanRemapDefaults.rounds}  --peer FOLDER
  flush    cost of NATS's flushes: a remap on a simulated slow disk, and many short connections
             --rounds ${flushDefaults.rounds}  --only ${flushParts.join("|")}  --delay ${flushDefaults.delayMs} (ms of a flush)  --rate ${flushDefaults.rate}  --seconds ${flushDefaults.seconds}
  addresses  a host gives many addresses to another: keepalived alone, a pair and a cluster
             --count ${addressesDefaults.counts.join("|")} (one size)  --only ${addressesDefaults.ways.join("|")}
  drain    time of baton drain between healthy hosts of a pair and of a cluster, beside another checkout
             --rounds ${drainDefaults.rounds}  --peer FOLDER
  owners   time of a fresh look-up of an owner; remaps and processor time during a flood of them
             --rounds ${ownersDefaults.rounds}
  tls      cost of TLS for batched look-ups and for the switch of a remap
             --pairs ${tlsPairs}
`;

interface Surroundings {
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Output {
  readonly result: unknown;
  readonly table: string;
}

type Measurement = (surroundings: Surroundings) => Promise<Output>;

type Values = Readonly<Record<string, string | undefined>>;

/** By name: the accepted options, and how they configure the benchmark. */
const measurements: Readonly<
  Record<string, { readonly options: readonly string[]; readonly of: (values: Values) => Measurement }>
> = {
  readme: { options: [], of: () => installed(benchReadme, {}, readmeTable) },
  alternatives: {
    options: ["moves", "rounds", "seconds"],
    of: (values) => {
      const moves = Math.trunc(within(values["moves"] ?? alternativesDefaults.moves, 1, 25));
      const rounds = Math.trunc(within(values["rounds"] ?? alternativesDefaults.rounds, 1, 100));
      const seconds = within(values["seconds"] ?? alternativesDefaults.seconds, 1, 600);
      return installed(benchAlternatives, { moves, rounds, seconds }, alternativesTable);
    },
  },
  follow: {
    options: ["rounds", "only"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? followDefaults.rounds, 1, 1_000));
      const parts = followParts.filter((name) => (values["only"] ?? name) === name);
      if (parts.length === 0) throw new RangeError(`there is no part ${values["only"]}`);
      return (surroundings) => follow({ parts, rounds, ...surroundings });
    },
  },
  floating: {
    options: ["rounds", "deaths"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? floatingDefaults.rounds, 1, 1_000));
      const deaths = Math.trunc(within(values["deaths"] ?? floatingDefaults.deaths, 1, 100));
      return installed(benchFloating, { rounds, deaths }, floatingTable);
    },
  },
  busy: {
    options: ["flows", "only", "seconds", "peer"],
    of: ({ flows, only, peer, ...values }) => {
      const sizes = flows === undefined ? busyDefaults.sizes : [Math.trunc(within(flows, 100, 1_000_000))];
      const seconds = Math.trunc(within(values["seconds"] ?? busyDefaults.seconds, 1, 600));
      const kinds = busyDefaults.kinds.filter((name) => (only ?? name) === name);
      if (kinds.length === 0) throw new RangeError(`there is no part ${only}`);
      return async (surroundings) => {
        const result = await benchBusy({ sizes, kinds, seconds, peer, ...surroundings });
        return { result, table: busyTable(result) };
      };
    },
  },
  comparing: {
    options: ["flows", "seconds", "rounds", "peer"],
    of: ({ peer, ...values }) => {
      const flows = Math.trunc(within(values["flows"] ?? comparingDefaults.flows, 1, 1_000_000));
      const seconds = within(values["seconds"] ?? comparingDefaults.seconds, 1, 3_600);
      const rounds = Math.trunc(within(values["rounds"] ?? comparingDefaults.rounds, 1, 100));
      return async (surroundings) => {
        const result = await benchComparing({ flows, seconds, rounds, peer, ...surroundings });
        return { result, table: comparingTable(result) };
      };
    },
  },
  history: {
    options: ["rounds", "rate", "only", "peer"],
    of: ({ peer, only, ...values }) => {
      if (only !== undefined && only !== "search") throw new RangeError(`there is no part ${only}`);
      const rounds = Math.trunc(within(values["rounds"] ?? historyDefaults.rounds, 1, 100));
      const rate = within(values["rate"] ?? historyDefaults.rate, 1, 10_000);
      return async (surroundings) => {
        const result = await benchHistory({ rounds, rate, peer, only, ...surroundings });
        return { result, table: historyTable(result) };
      };
    },
  },
  kubernetes: {
    options: ["rounds", "seconds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? kubernetesDefaults.rounds, 1, 1_000));
      const seconds = within(values["seconds"] ?? kubernetesDefaults.seconds, 1, 3_600);
      return async (surroundings) => {
        const result = await benchKubernetes({ rounds, seconds, ...surroundings });
        return { result, table: kubernetesTable(result) };
      };
    },
  },
  "at-rest": {
    options: ["rounds", "rate", "seconds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? atRestDefaults.rounds, 1, 1_000));
      const rate = Math.trunc(within(values["rate"] ?? atRestDefaults.rate, 10, 20_000));
      const seconds = within(values["seconds"] ?? atRestDefaults.seconds, 1, 600);
      return installed(benchAtRest, { rounds, rate, seconds }, atRestTable);
    },
  },
  failover: {
    options: ["deaths"],
    of: (values) => {
      const deaths = Math.trunc(within(values["deaths"] ?? failoverDefaults.deaths, 1, 100));
      return async (surroundings) => {
        const result = await benchFailover({ deaths, ...surroundings });
        return { result, table: failoverTable(result) };
      };
    },
  },
  arm: {
    options: ["flows"],
    of: (values) => {
      const flows = Math.trunc(within(values["flows"] ?? armDefaults.flows, 10_000, 1_000_000));
      return (surroundings) => arm({ flows, ...surroundings });
    },
  },
  publish: {
    options: ["rounds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? publishDefaults.rounds, 1, 100));
      return async ({ signal }) => {
        const result = await benchPublish(rounds, signal);
        return { result, table: publishTable(result) };
      };
    },
  },
  udp: {
    options: ["flows", "pairs"],
    of: (values) => {
      const flows = Math.trunc(within(values["flows"] ?? udpDefaults.flows, 1_000, 200_000));
      const pairs = Math.trunc(within(values["pairs"] ?? udpDefaults.pairs, 1, 100));
      return async (surroundings) => {
        const result = await benchUdp({ flows, pairs, ...surroundings });
        return { result, table: udpTable(result) };
      };
    },
  },
  events: {
    options: ["rate", "seconds", "budget"],
    of: (values) => {
      const rate = within(values["rate"] ?? eventsDefaults.rate, 1, 100_000);
      const seconds = within(values["seconds"] ?? eventsDefaults.seconds, 1, 600);
      const messagesPerSecond = within(values["budget"] ?? eventsDefaults.messagesPerSecond, 1, 1_000_000);
      return (surroundings) => events({ rate, seconds, messagesPerSecond, ...surroundings });
    },
  },
  connections: {
    options: ["rounds", "rate", "seconds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? connectionsDefaults.rounds, 1, 100));
      const rate = within(values["rate"] ?? connectionsDefaults.rate, 1, 100_000);
      const seconds = within(values["seconds"] ?? connectionsDefaults.seconds, 1, 120);
      return async (surroundings) => {
        const result = await benchConnections({ rounds, rate, seconds, ...surroundings });
        return { result, table: connectionsTable(result) };
      };
    },
  },
  tracker: {
    options: ["flows", "pairs"],
    of: (values) => {
      const flows = Math.trunc(within(values["flows"] ?? trackerDefaults.flows, 1_000, 10_000_000));
      const pairs = Math.trunc(within(values["pairs"] ?? trackerDefaults.pairs, 1, 100));
      return (surroundings) => tracker({ flows, pairs, ...surroundings });
    },
  },
  gateway: {
    options: ["mappings"],
    of: (values) => {
      const mappings = Math.trunc(within(values["mappings"] ?? gatewayDefaults.mappings, 100, 65_000));
      return (surroundings) => gateway({ mappings, ...surroundings });
    },
  },
  scale: {
    options: ["agents", "addresses", "coordinators", "nats", "finished"],
    of: (values) => {
      const count = (name: keyof typeof scaleDefaults, min: number, max: number): number =>
        Math.trunc(within(values[name] ?? scaleDefaults[name], min, max));
      const size = {
        agents: count("agents", 2, 20_000),
        addresses: count("addresses", 20, 65_000),
        coordinators: count("coordinators", 1, 5),
        nats: count("nats", 1, 5),
        finished: count("finished", 0, 1_000_000),
      };
      return (surroundings) => scale({ ...size, ...scaleMeasurements, ...surroundings });
    },
  },
  console: {
    options: ["agents", "addresses", "seconds"],
    of: (values) => {
      const agents = Math.trunc(within(values["agents"] ?? consoleDefaults.agents, 250, 20_000));
      const addresses = Math.trunc(within(values["addresses"] ?? consoleDefaults.addresses, agents, 65_000));
      const seconds = within(values["seconds"] ?? consoleDefaults.seconds, 4, 3_600);
      return async (surroundings) => {
        const result = await benchConsole({ agents, addresses, seconds, ...surroundings });
        return { result, table: consoleTable(result) };
      };
    },
  },
  store: {
    options: ["faults"],
    of: (values) => {
      const faults = Math.trunc(within(values["faults"] ?? storeDefaults.faults, 0, 1_000));
      return async (surroundings) => {
        const result = await benchStore({ faults, ...surroundings });
        return { result, table: storeTable(result) };
      };
    },
  },
  switch: {
    options: ["rounds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? switchDefaults.rounds, 1, 1_000));
      return async (surroundings) => {
        const result = await benchSwitch({ rounds, ...surroundings });
        return { result, table: switchTable(result) };
      };
    },
  },
  owners: {
    options: ["rounds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? ownersDefaults.rounds, 1, 100));
      return async (surroundings) => {
        const result = await benchOwners({ rounds, ...surroundings });
        return { result, table: ownersTable(result) };
      };
    },
  },
  footprint: {
    options: ["seconds", "rate", "peer"],
    of: ({ peer, rate, ...values }) => {
      const seconds = within(values["seconds"] ?? footprintDefaults.seconds, 1, 600);
      const rates = rate === undefined ? footprintDefaults.rates : [within(rate, 0, 100_000)];
      return installed(benchFootprint, { seconds, rates, peer }, footprintTable);
    },
  },
  reactions: {
    options: ["rounds", "peer"],
    of: ({ peer, ...values }) => {
      const rounds = Math.trunc(within(values["rounds"] ?? reactionsDefaults.rounds, 1, 100));
      return async (surroundings) => {
        const result = await benchReactions({ rounds, peer, ...surroundings });
        return { result, table: reactionsTable(result) };
      };
    },
  },
  "followed-packets": {
    options: ["rounds", "only", "peer"],
    of: ({ peer, only, ...values }) => {
      const rounds = Math.trunc(within(values["rounds"] ?? followedPacketsDefaults.rounds, 1, 1_000));
      const setUps = followedSetUps.filter((name) => (only ?? name) === name);
      if (setUps.length === 0) throw new RangeError(`there is no set-up ${only}`);
      return async (surroundings) => {
        const result = await benchFollowedPackets({ rounds, setUps, peer, ...surroundings });
        return { result, table: followedPacketsTable(result) };
      };
    },
  },
  "lan-remap": {
    options: ["rounds", "peer"],
    of: ({ peer, ...values }) => {
      const rounds = Math.trunc(within(values["rounds"] ?? lanRemapDefaults.rounds, 1, 1_000));
      return async (surroundings) => {
        const result = await benchLanRemap({ rounds, peer, ...surroundings });
        return { result, table: lanRemapTable(result) };
      };
    },
  },
  flush: {
    options: ["rounds", "only", "delay", "rate", "seconds"],
    of: ({ only, ...values }) => {
      const rounds = Math.trunc(within(values["rounds"] ?? flushDefaults.rounds, 1, 1_000));
      const delayMs = Math.trunc(within(values["delay"] ?? flushDefaults.delayMs, 1, 1_000));
      const rate = within(values["rate"] ?? flushDefaults.rate, 1, 100_000);
      const seconds = within(values["seconds"] ?? flushDefaults.seconds, 1, 60);
      const parts = flushParts.filter((name) => (only ?? name) === name);
      if (parts.length === 0) throw new RangeError(`there is no part ${only}`);
      return async (surroundings) => {
        const result = await benchFlush({ parts, rounds, delayMs, rate, seconds, ...surroundings });
        return { result, table: flushTable(result) };
      };
    },
  },
  addresses: {
    options: ["count", "only"],
    of: ({ count, only }) => {
      const counts = count === undefined ? addressesDefaults.counts : [Math.trunc(within(count, 1, 1_000))];
      const ways = addressesDefaults.ways.filter((way) => way === (only ?? way));
      if (ways.length === 0) throw new RangeError(`${only} is no way to move addresses`);
      return async (surroundings) => {
        const result = await benchAddresses({ counts, ways, ...surroundings });
        return { result, table: addressesTable(result) };
      };
    },
  },
  drain: {
    options: ["rounds", "peer"],
    of: ({ peer, ...values }) => {
      const rounds = Math.trunc(within(values["rounds"] ?? drainDefaults.rounds, 1, 1_000));
      return async (surroundings) => {
        const result = await benchDrain({ rounds, peer, ...surroundings });
        return { result, table: drainTable(result) };
      };
    },
  },
  commands: {
    options: ["rounds"],
    of: (values) => {
      const rounds = Math.trunc(within(values["rounds"] ?? commandsDefaults.rounds, 1, 1_000));
      return async (surroundings) => {
        const result = await benchCommands({ rounds, ...surroundings });
        return { result, table: commandsTable(result) };
      };
    },
  },
  tls: {
    options: ["pairs"],
    of: (values) => {
      const pairs = Math.trunc(within(values["pairs"] ?? tlsPairs, 1, 1_000));
      return (surroundings) => tls({ pairs, ...surroundings });
    },
  },
};

/** Undefined if the arguments are invalid. */
function readArguments(): { json: boolean; measure: Measurement } | undefined {
  try {
    const option = { type: "string" } as const;
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        json: { type: "boolean" },
        pairs: option,
        rounds: option,
        moves: option,
        deaths: option,
        seconds: option,
        only: option,
        rate: option,
        budget: option,
        delay: option,
        flows: option,
        mappings: option,
        agents: option,
        addresses: option,
        count: option,
        coordinators: option,
        nats: option,
        finished: option,
        faults: option,
        peer: option,
      },
    });
    const { json = false, ...given } = values;
    const [name = "", ...more] = positionals;
    const measurement = measurements[name];
    if (measurement === undefined || more.length > 0) return undefined;
    if (Object.keys(given).some((it) => !measurement.options.includes(it))) return undefined;
    return { json, measure: measurement.of(given) };
  } catch {
    return undefined;
  }
}

/** Throws if the value is not a number in this range. */
function within(text: string | number, min: number, max: number): number {
  const value = Number(text);
  if (!(value >= min && value <= max)) throw new RangeError(`expected a number from ${min} to ${max}, found ${text}`);
  return value;
}

/** For a benchmark that runs baton as a package installs it. */
function installed<Options, Result>(
  bench: (installation: Installation, options: NoInfer<Options> & Surroundings) => Promise<Result>,
  options: Options,
  tableOf: (result: Result) => string,
): Measurement {
  return async (surroundings) => {
    surroundings.say("compiling the package");
    using installation = new Installation();
    installation.build();
    // A pair's agents inherit the environment of this process.
    Object.assign(process.env, installation.env);
    const result = await bench(installation, { ...options, ...surroundings });
    return { result, table: tableOf(result) };
  };
}

async function arm(options: Parameters<typeof benchArm>[0]): Promise<Output> {
  const result = await benchArm(options);
  return { result, table: armTable(result) };
}

async function follow(options: Parameters<typeof benchFollow>[0]): Promise<Output> {
  const result = await benchFollow(options);
  return { result, table: followTable(result) };
}

async function events(options: Parameters<typeof benchEvents>[0]): Promise<Output> {
  const result = await benchEvents(options);
  return { result, table: eventsTable(result) };
}

async function tracker(options: Parameters<typeof benchTracker>[0]): Promise<Output> {
  const result = await benchTracker(options);
  return { result, table: trackerTable(result) };
}

async function gateway(options: Parameters<typeof benchGateway>[0]): Promise<Output> {
  const result = await benchGateway(options);
  return { result, table: gatewayBenchTable(result) };
}

async function scale(options: Parameters<typeof benchScale>[0]): Promise<Output> {
  const result = await benchScale(options);
  return { result, table: scaleTable(result) };
}

async function tls(options: Parameters<typeof benchTls>[0]): Promise<Output> {
  const result = await benchTls(options);
  return { result, table: tlsTable(result) };
}

async function main(): Promise<number> {
  const wanted = readArguments();
  if (wanted === undefined) {
    process.stderr.write(usage);
    return wrongUsage;
  }
  const controller = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) process.once(name, () => controller.abort());
  const say = (line: string) => process.stderr.write(`${line}\n`);
  try {
    const { result, table } = await wanted.measure({ say, signal: controller.signal });
    process.stdout.write(wanted.json ? `${JSON.stringify(result)}\n` : `\n${table}\n`);
    return 0;
  } catch (error) {
    process.stderr.write(`bench: ${error instanceof Error ? error.message : String(error)}\n`);
    return 1;
  }
}

process.exitCode = await main();
