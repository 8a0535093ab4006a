/** An actor that runs an agent's kernel code for many addresses. */
import { FlowWriter } from "../../../../src/agent/follow/flow-writer.ts";
import { KernelState } from "../../../../src/agent/kernel/kernel-state.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { AgentState, LinkId } from "../../../../src/core/node/state.ts";
import { defaultMarks, probingMark } from "../../../../src/host/dataplane/nft/mark.ts";
import { type CounterKind, counterName } from "../../../../src/host/dataplane/nft/names.ts";
import { buildTcpPacket, tcpFlags } from "../../../../src/host/dataplane/packets/packet.ts";
import { createWireguardKeys } from "../../../../src/host/kernel/devices/wireguard.ts";
import { Nftables } from "../../../../src/host/kernel/nftables/nftables.ts";
import { RawIpSocket } from "../../../../src/host/kernel/sockets/raw-socket.ts";
import { publicOf } from "../../../support/drain-states.ts";
import { quietLog } from "../../../support/tracker.ts";
import { serveCalls } from "../actor.ts";

let kernel: KernelState | undefined;
let generation = 0n;

function opened(): KernelState {
  if (kernel === undefined) throw new Error("call open first");
  return kernel;
}

function apply(state: AgentState): void {
  opened().apply(state, { term: 1n, leader: "coordinator1", generation: ++generation, digest: "ab".repeat(32) });
}

const calls = {
  /** A second call is like a restart of the agent. */
  open(sysctlFile: string, fastPath: boolean) {
    kernel?.[Symbol.dispose]();
    kernel = new KernelState({
      marks: defaultMarks,
      trackExternalOnly: true,
      hostedPorts: [],
      fastPath,
      sysctlFile,
      wireguardKeys: createWireguardKeys(),
      onSysctlsLost: console.error,
      onLimited: console.error,
      onUnguarded: console.error,
    });
    kernel.begin();
  },
  apply,
  /** Applies the states in turn. */
  cycle(states: readonly AgentState[], rounds: number) {
    for (let round = 0; round < rounds; round++) for (const state of states) apply(state);
  },
  /**
   * Lets each of the present hooks begin with 2,500 idle rules, also after the agent has rewritten it. A packet of a flood is then
   * nearly always inside a hook, and before its look-ups, when the kernel commits.
   */
  slowHooks() {
    using nftables = new Nftables();
    const listing = nftables.list("list chains");
    const hooks = (listing.ok ? listing.objects : [])
      .map(({ chain }) => chain as { family: string; table: string; name: string; hook?: string })
      .filter(({ table, hook }) => table === "baton" && hook !== undefined);
    const chains = hooks.map(({ family, name }) => `${family} baton ${name}`);
    const [idle, slow] = ["counter;".repeat(50), "jump idle;".repeat(50)];
    for (const family of new Set(hooks.map((hook) => hook.family)))
      opened().run(`table ${family} baton { chain idle { ${idle} }; chain slow { ${slow} }; }`);
    opened().run(chains.map((chain) => `insert rule ${chain} jump slow\n`).join(""));
    const { run } = Nftables.prototype;
    Nftables.prototype.run = function (commands, options) {
      const slowed = (flush: string, chain: string): string =>
        chains.includes(chain) && !commands.includes(`delete chain ${chain}\n`)
          ? `${flush}add rule ${chain} jump slow\n`
          : flush;
      return run.call(this, commands.replaceAll(/^flush chain (.*)\n/gm, slowed), options);
    };
  },
  /** For a control: from now on, the commands that prepare a change wait for the transaction that has the fence. */
  joinTransactions() {
    const { run } = Nftables.prototype;
    let waiting = "";
    Nftables.prototype.run = function (commands, options) {
      if (commands.startsWith("add table inet baton\n") && !commands.includes("baton_fence")) {
        waiting += commands;
        return { ok: true, output: "" };
      }
      const all = waiting + commands;
      waiting = "";
      return run.call(this, all, options);
    };
  },
  /** Reports an open TCP connection of each link's owner, as the trackers do. */
  follow(
    links: readonly LinkId[],
    flow: { readonly peer: IpAddress; readonly peerPort: number; readonly port: number },
  ) {
    const writer = new FlowWriter(opened().sets, quietLog);
    for (const link of links)
      writer.write(link, [{ key: { ...flow, address: publicOf(link), protocol: "tcp" }, state: "open" }]);
  },
  /** Sends a segment through each link, as the holder sends its probes and proofs. */
  probe({ links, probeSource: source }: AgentState, sourcePort: number) {
    using socket = new RawIpSocket();
    const segment = {
      source,
      sourcePort,
      sequence: 1,
      acknowledgement: 0,
      flags: tcpFlags.syn,
      payload: new Uint8Array(),
    };
    for (const { id, peerPrivate: destination } of links)
      socket.send(
        buildTcpPacket({ ...segment, destination, destinationPort: id }),
        destination,
        probingMark(defaultMarks, id),
      );
  },
  packets: (kind: CounterKind, link: LinkId) => Number(opened().counters().get(counterName(kind, link))?.packets ?? 0n),
  refusedLinks: ({ links }: AgentState) => links.filter((link) => opened().failureOf(link)).map(({ id }) => id),
  check() {
    opened().damage("everything");
    opened().followRoutes("everything");
  },
  damage: () => opened().damage("everything"),
};

export type HostCalls = typeof calls;

serveCalls(calls);
