/** Measures the processor time of a small request and its answer. One thread is client and server. */
import { serveCalls } from "../../system/kernel/actor.ts";
import { type Path, Sockets } from "../cost/loads.ts";

const [turns, requests] = [15, 300];

const calls = {
  /** Microseconds, the median of some turns. */
  measure(path: Path): number {
    const sockets = new Sockets(path);
    const costs = Array.from({ length: turns }, () => {
      const before = process.threadCpuUsage();
      for (let done = 0; done < requests; done++) sockets.request("tcp");
      const { user, system } = process.threadCpuUsage(before);
      return (user + system) / requests;
    });
    return costs.sort((a, b) => a - b)[turns >> 1] ?? Number.NaN;
  },
};

export type PacketCostCalls = typeof calls;

serveCalls(calls);
