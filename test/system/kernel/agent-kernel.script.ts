/** An actor that runs an agent's kernel code in its namespace. */

import { readFileSync } from "node:fs";
import { resendFirstPackets } from "../../../src/agent/channels/first-packets.ts";
import { SshTunnels } from "../../../src/agent/channels/ssh-tunnels.ts";
import { type FlowSetsKernel, FlowWriter } from "../../../src/agent/follow/flow-writer.ts";
import { visitEntries } from "../../../src/agent/follow/set-entries.ts";
import { type KernelDamage, KernelState } from "../../../src/agent/kernel/kernel-state.ts";
import type { FlowKey, FlowState } from "../../../src/core/flow/flow.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import type { ReportedFlow } from "../../../src/host/dataplane/agent/flow-sets.ts";
import { defaultMarkMask, markLayout } from "../../../src/host/dataplane/nft/mark.ts";
import { createWireguardKeys } from "../../../src/host/kernel/devices/wireguard.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { quietLog } from "../../support/tracker.ts";
import { ip, plain, states } from "../../unit/host/dataplane/agent-states.ts";
import { serveCalls } from "./actor.ts";

const { signal } = new AbortController();
let kernel: KernelState | undefined;
let writer: FlowWriter | undefined;
let sshTunnels: SshTunnels | undefined;

function opened(): KernelState {
  if (kernel === undefined) throw new Error("call open first");
  return kernel;
}

const calls = {
  open(sysctlFile: string) {
    const marks = markLayout(defaultMarkMask);
    if (marks === undefined) throw new RangeError("the default mask is no layout");
    kernel = new KernelState({
      marks,
      trackExternalOnly: true,
      hostedPorts: [],
      fastPath: true,
      sysctlFile,
      wireguardKeys: createWireguardKeys(),
      onSysctlsLost: console.error,
      onLimited: console.error,
      onUnguarded: console.error,
    });
    kernel.begin();
  },
  async resendFirstPackets() {
    await resendFirstPackets(new RawIpSocket(), console.error);
  },
  /** Returns the public key. */
  openSsh(directory: string): string {
    sshTunnels = SshTunnels.open({ directory, log: quietLog });
    if (sshTunnels === undefined) throw new Error("this host does not support channels of kind ssh");
    return sshTunnels.publicKey;
  },
  apply(wanted: keyof typeof states | AgentState, generation: number): void {
    const state = typeof wanted === "string" ? states[wanted] : wanted;
    opened().apply(state, {
      term: 1n,
      leader: "coordinator1",
      generation: BigInt(generation),
      digest: "ab".repeat(32),
    });
    sshTunnels?.sync(state.links);
  },
  run: (commands: string) => opened().run(commands),
  /** Reports `count` flows of a link, with the peer ports from `first` on. */
  follow(state: FlowState, first: number, count: number, link = 5) {
    writer ??= new FlowWriter(opened().sets, quietLog);
    const keyOf = (n: number): FlowKey => {
      const [peer, peerPort] = [ip(`198.51.100.${2 + (n >> 16)}`), n & 0xffff];
      return { address: plain.address, protocol: "tcp", peer, peerPort, port: 80 };
    };
    const flows = Array.from({ length: count }, (_, index) => ({ key: keyOf(first + index), state }));
    for (let at = 0; at < count; at += 500) writer.write(link, flows.slice(at, at + 500));
  },
  /**
   * Reports one flow of link 5. After `pause.after` calls of the kernel, it blocks until the test has closed a named pipe.
   * If there are fewer calls, it blocks after the last one.
   */
  followWithPause(flow: ReportedFlow, pause?: { readonly after: number; readonly pipe: string }) {
    let calls = 0;
    const pauseIf = (isDue: (after: number) => boolean) => pause && isDue(pause.after) && readFileSync(pause.pipe);
    const paused = <Result>(call: () => Result): Result => {
      pauseIf((after) => after === calls);
      calls++;
      return call();
    };
    const stepping: FlowSetsKernel = {
      changeSets: (changes) => paused(() => opened().sets.changeSets(changes)),
      sharedName: (set) => opened().sets.sharedName(set),
      absentFrom: (set, flows) => paused(() => opened().sets.absentFrom(set, flows)),
    };
    new FlowWriter(stepping, quietLog).write(5, [flow]);
    pauseIf((after) => after >= calls);
  },
  check() {
    opened().damage("everything");
    opened().followRoutes("everything");
  },
  /** Repairs the rules as the agent does, and returns what was wrong with them. */
  restore(wanted: keyof typeof states | AgentState): KernelDamage["rules"] {
    const { rules } = opened().damage("everything");
    if (rules === "complete") return rules;
    opened().reread();
    calls.apply(wanted, 1);
    opened().restored();
    return rules;
  },
  /** The peers' ports of the flows that each link has in its sets. */
  entries: (links: readonly number[]) =>
    Promise.all(
      links.map(async (link) => {
        const ports: number[] = [];
        await visitEntries(opened().sets, link, plain.address, ({ peerPort }) => ports.push(peerPort), signal);
        return ports.sort();
      }),
    ),
  hasInherited: (link: number) => opened().hasInherited(link),
  packets: (counter: string) => Number(opened().counters().get(counter)?.packets ?? 0),
  generation: () => Number(opened().fence?.generation ?? 0n),
  channels: () => opened().channels(),
  cleanup: () => opened().cleanup(),
};

export type AgentKernelCalls = typeof calls;

serveCalls(calls);
