/** Cuts the TCP connections to some ports of a floating address, with one cut for each port at the same time. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { cutConnections } from "../../../src/floating/cut.ts";
import { HistoryFile } from "../../../src/floating/history/history-file.ts";
import { countOf, FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { serveCalls } from "../kernel/actor.ts";

async function cutPort(history: HistoryFile, address: IpAddress, port: number): Promise<void> {
  const signal = AbortSignal.timeout(60_000);
  using kernelReader = new FloatingKernelReader();
  const { sockets = [], translated = [] } = kernelReader.connections([{ address, peers: [] }]).get(address) ?? {};
  const chosen = {
    sockets: sockets.filter(({ localPort }) => localPort === port),
    translated: translated.filter(({ original }) => original.destinationPort === port),
    udp: [],
  };
  // Commands and the agent note each cut first, too.
  history.note([{ kind: "cut", address, count: countOf(chosen) }]);
  while (!history.note([])) await systemClock.sleep(50, signal);
  await cutConnections(new Map([[address, chosen]]), { clock: systemClock, signal });
}

const calls = {
  async cut(stateDirectory: string, address: string, ports: readonly number[]): Promise<void> {
    const history = new HistoryFile({ stateDirectory }, console.error);
    await Promise.all(ports.map((port) => cutPort(history, address as IpAddress, port)));
  },
};

export type CutCalls = typeof calls;

serveCalls(calls);
