/** Who gets a packet: each rule of SPEC.md's tables about the holder, with crafted packets in real kernels. */

import { isDeepStrictEqual } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Follow, Link } from "../../../../src/core/node/state.ts";
import { setName } from "../../../../src/host/dataplane/nft/names.ts";
import { dumpConntrack, openConntrack } from "../../../../src/host/kernel/conntrack/conntrack.ts";
import { ListedSets } from "../../../support/agent-rules.ts";
import { ip, states } from "../../../unit/host/dataplane/agent-states.ts";
import { ipv6States } from "../../../unit/host/dataplane/ipv6-states.ts";
import { until } from "../../lab-fixture.ts";
import { open, PacketNetwork, trafficClass } from "../../packets/network.ts";
import { inNamespace } from "../../socket-truth/truth/kernel.ts";
import type { CraftedPacket } from "../craft.script.ts";

/** The hosts that a packet reaches, and its time to live there. It begins with 64. `from` sends it. */
const ways = {
  "stays at the holder": { from: "client", seen: { gateway: 63, holder: 63 } },
  "goes to the owner": { from: "client", seen: { gateway: 63, owner: 62 } },
  "may open at the owner": { from: "client", seen: { gateway: 63, owner: 254 } },
  "is dropped": { from: "client", seen: { gateway: 63 } },
  "is reset": { from: "client", seen: { gateway: 63 } },
  "returns to the client": { from: "owner", seen: { gateway: 62, client: 62 } },
  "does not return": { from: "owner", seen: {} },
} as const;

type Sent = Pick<CraftedPacket, "flags" | "payload" | "options" | "fragmented"> & {
  readonly port: number;
  /** The holder has an open connection with these ports, and only this part of its kernel can show that. */
  readonly knownTo?: "tracking" | "socket";
};
/** `sets` contain the flow before the packet, `after` afterwards; by default the same. */
type Row = readonly [rule: string, what: string, packet: Sent, sets: string, way: keyof typeof ways, after?: string];

const closed = 7_000;
const tcp = (flags: string, more: Partial<Sent> = {}): Sent => ({ port: open.tcp, flags, ...more });
const udp = (port: number, more: Partial<Sent> = {}): Sent => ({ port, ...more });
const [data, options] = [{ payload: "hello" }, { options: true }];
const fragments = { payload: "x".repeat(100), fragmented: true };
const atQuicPort = (start: string) => udp(open.quic, { payload: start.padEnd(24, "q") });
const [quicShort, quicLong, quicGreased] = [atQuicPort("\x40"), atQuicPort("\xc0"), atQuicPort("\x05")];
const [dtlsHello, openVpnHello] = [atQuicPort("\x16\xfe\xfd"), atQuicPort("\x50session!\x0f\0\0\x01")];
/** The rules don't ask the sockets about a port in the set `bound`. */
const tracked = tcp("A", { port: open.bound, knownTo: "tracking" });
const untracked = tcp("A", { knownTo: "socket" });

// biome-ignore format: a table
const settled: readonly Row[] = [
  ["TCP 1",      "anything from the owner (D4)",      tcp("S"),                   "follow",         "returns to the client"],
  ["TCP 2",      "repeated SYN",                      tcp("S"),                   "follow own_syn", "stays at the holder"],
  ["TCP 3",      "SYN that the owner answered",       tcp("S"),                   "half",           "goes to the owner"],
  ["TCP 3",      "SYN with the ports of an old flow", tcp("S"),                   "follow",         "goes to the owner"],
  ["TCP 3",      "SYN of a flow that may have ended", tcp("S"),                   "learnt",         "goes to the owner",     ""],
  ["TCP 3",      "SYN of a flow that is being added", tcp("S"),                   "adding",         "goes to the owner"],
  ["TCP 2",      "repeated SYN of such a flow",       tcp("S"),                   "adding own_syn", "stays at the holder"],
  ["TCP 4",      "any other SYN",                     tcp("S"),                   "",               "stays at the holder",   "own_syn"],
  ["TCP 4",      "SYN after the end of an old flow",  tcp("S"),                   "closing",        "stays at the holder",   "own_syn"],
  ["TCP 4",      "SYN with data",                     tcp("S", data),             "",               "stays at the holder",   "own_syn"],
  ["TCP 4",      "SYN that offers ECN",               tcp("SEC"),                 "",               "stays at the holder",   "own_syn"],
  ["TCP 4",      "SYN without a listener (D22)",      tcp("S", { port: closed }), "",               "may open at the owner"],
  ["TCP 5",      "flow that the trackers know",       tcp("A"),                   "follow",         "goes to the owner"],
  ["TCP 5",      "flow that the kernel has learnt",   tcp("A"),                   "learnt",         "goes to the owner"],
  ["TCP 5",      "flow that the owner has opened",    tcp("SA"),                  "opened",         "goes to the owner"],
  ["TCP 5",      "end of the owner's handshake",      tcp("A"),                   "half",           "goes to the owner"],
  ["TCP 5",      "last packet of a closed flow",      tcp("A"),                   "closing",        "goes to the owner"],
  ["TCP 5",      "urgent data",                       tcp("UPA", data),           "follow",         "goes to the owner"],
  ["TCP 5",      "IP options",                        tcp("A", options),          "follow",         "goes to the owner"],
  ["TCP 5",      "fragments",                         tcp("A", fragments),        "follow",         "goes to the owner"],
  ["TCP 6",      "flow that was opened anew",         tcp("R"),                   "learnt own_syn", "stays at the holder"],
  ["TCP 6",      "the holder's older flow",           tcp("R"),                   "own",            "stays at the holder"],
  ["TCP 6",      "its fragments",                     tcp("R", fragments),        "own",            "stays at the holder"],
  ["TCP 6",      "tracked flow with a reply",         tracked,                    "",               "stays at the holder",   "own_tracked"],
  ["TCP 6",      "the same after a flush (D9)",       tcp("R"),                   "own_tracked",    "stays at the holder"],
  ["TCP 6",      "flow with only a socket (D9)",      untracked,                  "",               "stays at the holder"],
  ["TCP 7",      "unknown flow (D3)",                 tcp("A"),                   "",               "goes to the owner"],
  ["return 1",   "flow that the trackers know",       tcp("A"),                   "follow",         "returns to the client"],
  ["return 1",   "IP options",                        tcp("A", options),          "follow",         "returns to the client"],
  ["return 1",   "fragments",                         tcp("A", fragments),        "follow",         "returns to the client"],
  ["return 2",   "flow that was opened anew",         tcp("A"),                   "own_syn",        "does not return"],
  ["return 3",   "reset",                             tcp("R"),                   "",               "returns to the client"],
  ["return 5",   "SYN without a tag (D21)",           tcp("S"),                   "",               "returns to the client", "opened"],
  ["return 5",   "further packet of that flow",       tcp("A"),                   "opened",         "returns to the client"],
  ["return 4",   "SYN-ACK",                           tcp("SA"),                  "",               "returns to the client", "half"],
  ["return 6",   "last packet of a closed flow",      tcp("A"),                   "closing",        "returns to the client"],
  ["return 7",   "any other packet (D3)",             tcp("A"),                   "",               "returns to the client", "learnt"],
  ["UDP 1",      "flow that the trackers know",       udp(open.udp),              "udp",            "goes to the owner"],
  ["UDP 1",      "flow that the kernel has learnt",   udp(open.udp),              "udp_learnt",     "goes to the owner"],
  ["UDP 1",      "fragments",                         udp(open.udp, fragments),   "udp",            "goes to the owner"],
  ["UDP 1",      "port that moves",                   udp(open.dns),              "udp",            "stays at the holder"],
  ["UDP 1",      "answer to the owner's question",    udp(open.udp),              "asked",          "goes to the owner"],
  ["UDP 4",      "new flow",                          udp(open.udp),              "",               "stays at the holder"],
  ["UDP 5",      "port without a socket",             udp(closed),                "",               "goes to the owner"],
  ["QUIC",       "handshake",                         quicLong,                   "",               "stays at the holder"],
  ["QUIC",       "handshake of DTLS at its port",     dtlsHello,                  "",               "stays at the holder"],
  ["QUIC",       "short header, unknown peer",        quicShort,                  "",               "goes to the owner",     "quic_tried"],
  ["QUIC",       "the same without the fixed bit",    quicGreased,                "",               "goes to the owner",     "quic_tried"],
  ["QUIC",       "handshake of OpenVPN at its port",  openVpnHello,               "",               "stays at the holder"],
  ["QUIC",       "short header with the same start",  atQuicPort("\x50"),         "",               "goes to the owner",     "quic_tried"],
  ["QUIC",       "the owner has not answered it",     quicShort,                  "quic_tried",     "stays at the holder"],
  ["UDP return", "datagram of the owner (U7)",        udp(open.udp),              "",               "returns to the client", "udp_learnt"],
  ["UDP return", "at any port (D28)",                 udp(62_000),                "",               "returns to the client", "udp_learnt"],
];

// biome-ignore format: a table
const unsettled: readonly Row[] = [
  ["TCP 4",      "any other SYN",                     tcp("S"),                   "",               "stays at the holder",   "own_syn"],
  ["TCP 7",      "unknown flow, whatever the policy", tcp("A"),                   "",               "goes to the owner"],
  ["UDP 2",      "flow that the holder has answered", udp(open.echo),             "",               "stays at the holder"],
  ["UDP 3",      "unknown flow",                      udp(open.udp),              "",               "goes to the owner"],
  ["UDP 3",      "port that moves",                   udp(open.dns),              "",               "stays at the holder"],
];

// biome-ignore format: a table
const tunnelled: readonly Row[] = [
  ["TCP 4",      "SYN without a listener (D22)",      tcp("S", { port: closed }), "",               "may open at the owner"],
  ...settled.filter(([rule]) => ["TCP 5", "TCP 7", "return 1", "UDP 1"].includes(rule)),
  ["UDP return", "datagram of the owner (U7)",        udp(open.quic),             "",               "returns to the client", "udp_learnt"],
];

interface Stage {
  readonly when: string;
  readonly follow: Partial<Follow>;
  readonly rows: readonly Row[];
  /** The flows are also in the sets of the fast path. */
  readonly fast?: true;
  /** The holder also follows an earlier owner. */
  readonly several?: true;
  /** Such stages come last, because the owner keeps its rules. */
  readonly tunnel?: Link["kind"];
}

const stages: readonly Stage[] = [
  { when: "until the switch has settled", follow: { settled: false, unknown: "drop" }, rows: unsettled },
  { when: "after the switch", follow: {}, rows: settled },
  {
    when: "with the fast path",
    follow: {},
    rows: settled.filter(([, , , sets, , after]) => /follow|udp$/.test(sets) && after === undefined),
    fast: true,
  },
  {
    when: "with --unknown drop",
    follow: { unknown: "drop" },
    rows: [["TCP 7", "unknown flow", tcp("A"), "", "is dropped"]],
  },
  {
    when: "with --unknown reset",
    follow: { unknown: "reset" },
    rows: [["TCP 7", "unknown flow", tcp("A"), "", "is reset"]],
  },
  {
    when: "with several predecessors",
    follow: {},
    rows: [
      ["TCP 5", "flow that the trackers know", tcp("A"), "follow", "goes to the owner"],
      ["TCP 7", "unknown flow", tcp("A"), "", "is dropped"],
    ],
    several: true,
  },
  { when: "through vxlan", follow: {}, rows: tunnelled, tunnel: "vxlan" },
  { when: "through ssh", follow: {}, rows: tunnelled, tunnel: "ssh" },
];

const watchedSets =
  "adding asked closing follow half learnt opened own own_syn own_tracked quic_tried udp udp_learnt".split(" ");

describe.each(["ipv4", "ipv6"] as const)("a packet over %s", (family) => {
  const { targetDraining, sourceSwitched } = family === "ipv4" ? states : ipv6States;
  const earlier = ip(family === "ipv4" ? "10.77.0.13" : "fd77::13");
  let network: PacketNetwork;

  beforeAll(async () => {
    network = new PacketNetwork(family);
    await network.start();
  });
  afterAll(() => network?.[Symbol.asyncDispose]());

  function craft([, , { port, ...sent }, , way]: Row, clientPort: number): CraftedPacket {
    const { client, outside, holder, owner, public: service } = network.plan;
    const ends = {
      client: { source: client, sourcePort: clientPort, destination: service, destinationPort: port, via: outside },
      owner: { source: owner, sourcePort: port, destination: client, destinationPort: clientPort, via: holder },
    };
    return { ...ends[ways[way].from], ...sent, trafficClass };
  }

  async function send(packets: readonly CraftedPacket[]): Promise<void> {
    for (const host of ["client", "owner"] as const) {
      const own = packets.filter(({ source }) => source === network.plan[host]);
      if (own.length > 0) await network.hosts[host].script("craft.script.ts", JSON.stringify(own));
    }
  }

  describe.each(stages)("$when", (stage) => {
    /** Each row has a port of its own at the client. */
    const portOf = (row: Row) => 40_000 + 100 * stages.indexOf(stage) + stage.rows.indexOf(row);
    const keyOf = (row: Row) => `${network.plan.client} . ${portOf(row)} . ${row[2].port}`;
    const nft = (command: string) => network.hosts.holder.exec("nft", command);
    /** The owner has answered no datagram, so each enters its host a second time after a tunnel (D43). */
    const entersAgain = (rule: string, way: Row[4]) =>
      stage.tunnel !== undefined && rule.startsWith("UDP") && way === "goes to the owner";
    const expected = ([rule, , , sets, way, after = sets]: Row) => ({
      seen: { ...ways[way].seen, ...(entersAgain(rule, way) && { owner: 61 }) },
      sets: after,
      isReset: way === "is reset",
    });
    let outcomes: readonly unknown[];

    function observe(): readonly unknown[] {
      const [captured, resets, listed] = [
        network.captured(),
        network.resets(),
        new ListedSets(nft("list table inet baton")),
      ];
      return stage.rows.map((row) => ({
        seen: captured.get(portOf(row)) ?? {},
        sets: watchedSets
          .filter((set) => listed.elementsOf(`${set}_5`).some((element) => `${element} `.startsWith(`${keyOf(row)} `)))
          .join(" "),
        isReset: resets.includes(portOf(row)),
      }));
    }

    /** Lets the holder answer before it follows anybody. No capture takes these packets. */
    async function askEcho(row: Row): Promise<void> {
      await send([{ ...craft(row, portOf(row)), trafficClass: 0 }]);
      await until("the answer", 10_000, () =>
        / [1-9]/.test(network.hosts.holder.exec("nstat", "-asz", "Udp*OutDatagrams")),
      );
    }

    /** Opens the holder's connections while it follows nobody, so that no set has them. */
    async function openConnections(): Promise<void> {
      const addresses = targetDraining.addresses.map((address) => ({ ...address, follows: [] }));
      await network.apply({ ...targetDraining, addresses, links: [] });
      const connect = async (knownTo: Sent["knownTo"]) => {
        for (const row of stage.rows) if (row[2].knownTo === knownTo) await network.connect(portOf(row), row[2].port);
      };
      await connect("socket");
      await network.hosts.holder.script("../forget-connections.ts", network.plan.holder);
      await connect("tracking");
    }

    beforeAll(async () => {
      for (const row of stage.rows) if (row[2].port === open.echo) await askEcho(row);
      if (stage.rows.some((row) => row[2].knownTo !== undefined)) await openConnections();
      const addresses = targetDraining.addresses.map((address) => ({
        ...address,
        follows: address.follows.flatMap((follow) => [
          { ...follow, ...stage.follow },
          ...(stage.several ? [{ ...follow, owner: "vm-c", ownerPrivate: earlier, link: 6 }] : []),
        ]),
      }));
      const links = targetDraining.links.flatMap((link) => [
        link,
        ...(stage.several ? [{ ...link, id: 6, peer: "vm-c", peerPrivate: earlier }] : []),
      ]);
      const holder = { ...targetDraining, addresses, links };
      if (stage.tunnel === undefined) await network.apply(holder);
      else await network.applyWithTunnel(stage.tunnel, { holder, owner: sourceSwitched });
      const sets = new ListedSets(nft("list table inet baton"));
      const copied = stage.fast === undefined ? "" : nft("list sets netdev");
      const add = (name: string, key: string | number): string[] => {
        const { set, own } = sets.placeOf(name);
        const tables = ["inet baton", ...(copied.includes(`set ${set} `) ? ["netdev baton"] : [])];
        return tables.map((table) => `add element ${table} ${set} { ${own} . ${key} }`);
      };
      const additions = stage.rows.flatMap((row) =>
        (row[3].match(/\w+/g) ?? []).flatMap((set) => add(`${set}_5`, keyOf(row))),
      );
      nft([...add(setName.ofAddress("bound", ip(network.plan.holder)), open.bound), ...additions].join("\n"));
      await send(stage.rows.map((row) => craft(row, portOf(row))));
      // The tests below say which packets have not arrived.
      await until("the packets", 5_000, () => isDeepStrictEqual(observe(), stage.rows.map(expected))).catch(
        () => undefined,
      );
      outcomes = observe();
    });

    for (const [index, row] of stage.rows.entries())
      it(`${row[0]}, ${row[1]}: ${row[4]}`, () => expect(outcomes[index]).toEqual(expected(row)));

    const unknown = stage.rows.filter(([rule, , , , way]) => rule === "TCP 7" && way !== "is reset");
    for (const row of unknown)
      it(`${row[0]}, ${row[1]}: leaves no tracking entry at the holder`, () => {
        using netlink = inNamespace(network.hosts.holder.name, openConntrack);
        const ports = Array.from(dumpConntrack(netlink, { protocol: "tcp" }), ({ original }) => original.sourcePort);
        expect(ports).not.toContain(portOf(row));
      });
  });
});
