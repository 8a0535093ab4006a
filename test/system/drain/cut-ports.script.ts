/** Cuts the TCP connections to some ports of a floating address, with one cut for each port at the same time. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { cutConnections } from "../../../src/floating/cut.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { serveCalls } from "../kernel/actor.ts";

async function cutPort(address: IpAddress, port: number): Promise<void> {
  using kernelReader = new FloatingKernelReader();
  const { sockets = [], translated = [] } = kernelReader.connections([{ address, peers: [] }]).get(address) ?? {};
  const chosen = {
    sockets: sockets.filter(({ localPort }) => localPort === port),
    translated: translated.filter(({ original }) => original.destinationPort === port),
    udp: [],
  };
  await cutConnections(new Map([[address, chosen]]), { clock: systemClock, signal: AbortSignal.timeout(60_000) });
}

const calls = {
  cut: (address: string, ports: readonly number[]) =>
    Promise.all(ports.map((port) => cutPort(address as IpAddress, port))),
};

export type CutCalls = typeof calls;

serveCalls(calls);
