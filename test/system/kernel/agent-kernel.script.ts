/** An actor that runs an agent's kernel code in its namespace. */

import { readFileSync } from "node:fs";
import { resendFirstPackets } from "../../../src/agent/channels/first-packets.ts";
import { SshTunnels } from "../../../src/agent/channels/ssh-tunnels.ts";
import { type FlowSetsKernel, FlowWriter } from "../../../src/agent/follow/flow-writer.ts";
import { KernelState } from "../../../src/agent/kernel/kernel-state.ts";
import type { FlowKey, FlowState } from "../../../src/core/flow/flow.ts";
import type { AgentState } from "../../../src/core/node/state.ts";
import type { ReportedFlow } from "../../../src/host/dataplane/agent/flow-sets.ts";
import { defaultMarkMask, markLayout } from "../../../src/host/dataplane/nft/mark.ts";
import { createWireguardKeys } from "../../../src/host/kernel/devices/wireguard.ts";
import { RawIpSocket } from "../../../src/host/kernel/sockets/raw-socket.ts";
import { quietLog } from "../../support/tracker.ts";
import { ip, plain, states } from "../../unit/host/dataplane/agent-states.ts";
import { serveCalls } from "./actor.ts";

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
  apply(wanted: keyof typeof states | AgentState, generation: number) {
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
  /** Reports `count` flows of link 5, with the peer ports from `first` on. */
  follow(state: FlowState, first: number, count: number) {
    writer ??= new FlowWriter(opened(), quietLog);
    const keyOf = (n: number): FlowKey => {
      const [peer, peerPort] = [ip(`198.51.100.${2 + (n >> 16)}`), n & 0xffff];
      return { address: plain.address, protocol: "tcp", peer, peerPort, port: 80 };
    };
    const flows = Array.from({ length: count }, (_, index) => ({ key: keyOf(first + index), state }));
    for (let at = 0; at < count; at += 500) writer.write(5, flows.slice(at, at + 500));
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
      changeSets: (changes) => paused(() => opened().changeSets(changes)),
      absentFrom: (set, flows) => paused(() => opened().absentFrom(set, flows)),
    };
    new FlowWriter(stepping, quietLog).write(5, [flow]);
    pauseIf((after) => after >= calls);
  },
  check() {
    opened().damage("everything");
    opened().followRoutes("everything");
  },
  generation: () => Number(opened().fence?.generation ?? 0n),
  channels: () => opened().channels(),
  counters: () => [...opened().counters().keys()],
  cleanup: () => opened().cleanup(),
};

export type AgentKernelCalls = typeof calls;

serveCalls(calls);
