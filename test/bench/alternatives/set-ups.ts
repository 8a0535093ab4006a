/** The table of set-ups: ways to take the clients away from one host of a pair. */
import { events } from "../../comparison/events.ts";
import { hosts, ports } from "../../comparison/layout.ts";
import { type Pair, together } from "../../comparison/pair.ts";
import { backServer } from "../../comparison/server-traits.ts";
import { askOnce } from "../../comparison/sockets.ts";
import type { Machine, Place, Trait } from "../../comparison/trait.ts";
import type { PairPlan } from "../../comparison/traits.ts";
import { conntrackdFiles, conntrackdTexts } from "./conntrackd.ts";

export interface SetUp {
  readonly name: string;
  /** The cost of this set-up and the following ones is relative to this one. */
  readonly isBaseline?: true;
  readonly hasBaton?: true;
  readonly lacksUdp?: true;
  readonly plan?: Partial<PairPlan>;
  /** Default: the holder. */
  readonly server?: Machine;
  /** Default: the floating address, and the port of the common server. */
  target?(place: Place): { readonly address: string; readonly port: number };
  files?(place: Place): Readonly<Record<string, string>>;
  /** The processes that the set-up adds to keepalived, the active one first. */
  pids?(pair: Pair): Promise<readonly number[]>;
  /** Moves, calls `watch`, which ends the clients, and leaves the pair ready for another move. */
  move(pair: Pair, watch: () => Promise<void>): Promise<void>;
}

const proxyAdminPort = 9_999;
/** They include the ports of the short connections. */
const servicePorts = `6000-${ports.behind}`;

const pidsOf =
  (program: string, machines: readonly Machine[]) =>
  (pair: Pair): Promise<number[]> =>
    Promise.all(
      machines.map(async (machine) =>
        Number(await pair.machines.sh(machine, `pgrep -ox --ns $$ --nslist net ${program}`)),
      ),
    );

/** The standby gets the higher priority. Unlike a stop of keepalived, that leaves no time without a holder. */
const preempt: SetUp["move"] = async (pair, watch) => {
  await events.preempt.happen(pair);
  await watch();
};

/** A stateful firewall, in which only a SYN opens a connection. */
const firewall: Trait = {
  group: "firewall",
  rules: () => `table inet firewall {
  chain forward {
    type filter hook forward priority 0; policy drop
    ct state established,related accept
    tcp dport ${servicePorts} tcp flags & (syn | ack | rst | fin) == syn accept
    udp dport ${servicePorts} accept
  }
}`,
};

const routing: Trait = {
  group: "forwarding",
  innerGateway: true,
  boot: ({ namespace, at, address }) => `sysctl -qw net.ipv4.ip_forward=1
ip -n ${namespace("router")} route replace ${at("inner", "neighbour")} via ${address}`,
  otherServers: (place) => [backServer(place)],
};

const copying: Trait = { group: "state", ...conntrackdTexts };

const proxy: Trait = {
  group: "proxy",
  otherServers: ({ file }) => [
    { machine: "near", port: ports.server, command: `haproxy -db -f ${file("haproxy.cfg")}` },
  ],
};

const proxyConfig = ({ at, loopback }: Place): string => `global
  maxconn 1000
  stats socket ipv4@${loopback}:${proxyAdminPort} level admin
listen pair
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  bind :${ports.server},:6000-6031
  server a ${at("outer", "a")}
  server b ${at("outer", "b")} backup
`;

async function setProxyState(pair: Pair, state: "drain" | "ready"): Promise<void> {
  const { namespace, loopback } = pair.place("a");
  const admin = { namespace: namespace("near"), address: loopback, port: proxyAdminPort };
  const answer = await askOnce(admin, `set server pair/a state ${state}\n`);
  if (answer !== "") throw new Error(`HAProxy has not set the state ${state}: ${answer ?? "no answer"}`);
  pair.holder = state === "drain" ? "b" : "a";
}

const withConntrackd = { files: conntrackdFiles, pids: pidsOf("conntrackd", hosts) };
const withBaton = {
  hasBaton: true,
  pids: async ({ machines }: Pair) => hosts.flatMap((host) => machines.running(host, "agent").map(({ pid }) => pid)),
} as const;
const ofFirewalls = {
  server: "back",
  target: ({ at }: Place) => ({ address: at("inner", "neighbour"), port: ports.behind }),
  move: preempt,
} as const;

export const setUps: readonly SetUp[] = [
  { name: "keepalived alone", isBaseline: true, move: preempt },
  { name: "control: no move", move: (_pair, watch) => watch() },
  { name: "conntrackd", ...withConntrackd, plan: { ownTraits: [firewall, copying] }, move: preempt },
  {
    name: "a further HAProxy",
    lacksUdp: true,
    plan: { ownTraits: [proxy] },
    target: ({ at }) => ({ address: at("outer", "neighbour"), port: ports.server }),
    files: (place) => ({ "haproxy.cfg": proxyConfig(place) }),
    pids: pidsOf("haproxy", ["near"]),
    async move(pair, watch) {
      await setProxyState(pair, "drain");
      await watch();
      await setProxyState(pair, "ready");
    },
  },
  { name: "baton", ...withBaton, move: preempt },
  {
    name: "baton, `--keep planned`",
    ...withBaton,
    plan: { keep: "planned", events: ["wait"] },
    async move(pair, watch) {
      const floating = async (words: string) => await pair.baton?.floating(pair.place("a"), words);
      await together([floating("drain --deadline 1m"), pair.untilHeldBy("b").then(watch)]);
      await floating("resume");
      await pair.untilHeldBy("a");
    },
  },
  { name: "firewalls alone", isBaseline: true, ...ofFirewalls, plan: { ownTraits: [routing, firewall] } },
  {
    name: "firewalls, conntrackd",
    ...ofFirewalls,
    ...withConntrackd,
    plan: { ownTraits: [routing, firewall, copying] },
  },
];
