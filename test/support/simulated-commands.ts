/** Runs the library's drain and resume against whichever coordinator of a simulated cluster leads, as a client would. */
import { status } from "@grpc/grpc-js";
import { CallFailed } from "../../src/cluster/rpc/client/failover.ts";
import type { Bounds, HostCalls } from "../../src/cluster/rpc/client/maintenance/calls.ts";
import { drainHost } from "../../src/cluster/rpc/client/maintenance/host-drain.ts";
import { resumeHost } from "../../src/cluster/rpc/client/maintenance/host-resume.ts";
import { drainToProto, readDrainOrder } from "../../src/cluster/rpc/codec/evacuation-codec.ts";
import type { CoordinatorApi } from "../../src/cluster/rpc/server/coordinator-server.ts";
import { Refusal } from "../../src/cluster/rpc/server/handler.ts";
import { localCalls } from "../../src/cluster/rpc/server/maintenance-server.ts";
import type { DrainHostRequest } from "../../src/core/api/maintenance.ts";
import { accept } from "../../src/core/api/result.ts";
import type { ControlStatus } from "../../src/core/api/status.ts";
import type { SimulatedCluster } from "./simulated-cluster.ts";
import type { SimulatedCoordinator } from "./simulated-coordinator.ts";

export type CommandName = "drain" | "resume";

export interface Command {
  /** "done", "Ctrl-C", or the error with its remedy. Undefined while the command runs. */
  readonly result: string | undefined;
  /** Its reasons to wait so far. */
  readonly waits: readonly string[];
  pressCtrlC(): void;
}

const retryMs = 100;
const commandMaxMs = 180_000;
const noControlPlane = { services: [], shards: [], natsServers: [], streams: [] } as unknown as ControlStatus;
const unsent = { details: {}, stated: false };

export class SimulatedCommands {
  /** The leader answers UndoDrain as version 0.7.0 does, which lacks that call. */
  lacksUndo = false;
  /** Those of all commands. A test may replace one. */
  readonly calls: HostCalls = this.#calls();
  readonly #cluster: SimulatedCluster;
  #keys = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** The instance is vm-a, unless the request names another. */
  start(name: CommandName, request: Partial<DrainHostRequest> = {}): Command {
    const interrupt = new AbortController();
    const waits: string[] = [];
    const command = { result: undefined, waits, pressCtrlC: () => interrupt.abort(new Error("Ctrl-C")) };
    const context = { calls: this.calls, clock: this.#cluster.clock, signal: interrupt.signal };
    const run = name === "drain" ? drainHost : resumeHost;
    void run({ ...context, onWaiting: (text) => waits.push(text) }, { instance: "vm-a", ...request })
      .then(() => "done", textOf)
      .then((result) => Object.assign(command, { result }));
    return command;
  }

  finish(command: Command): Promise<string> {
    return this.#cluster.clock.until("the end of a command", () => command.result, commandMaxMs);
  }

  run(name: CommandName, request?: Partial<DrainHostRequest>): Promise<string> {
    return this.finish(this.start(name, request));
  }

  #calls(): HostCalls {
    const ask = <T>(bounds: Bounds, call: (calls: HostCalls) => Promise<T>): Promise<T> =>
      this.#atLeader(bounds, (leader) => call(this.#localCalls(leader)));
    return {
      planDrain: (request, bounds) => ask(bounds, (calls) => calls.planDrain(request, bounds)),
      drain: async (request, bounds) => {
        const message = { ...drainToProto(request), idempotencyKey: `key${this.#keys++}`, requestedBy: "ops" };
        return await this.#atLeader(bounds, async ({ coordinator }) => {
          const started = await coordinator.evacuations.start(readDrainOrder(message, false));
          if (started.ok) return started.value;
          throw new CallFailed({ grpcCode: status.FAILED_PRECONDITION, details: {}, stated: true, ...started.error });
        });
      },
      undoDrain: async (request, bounds) => {
        const unknown = { code: "UNSUPPORTED", message: "unknown call", grpcCode: status.UNIMPLEMENTED } as const;
        if (this.lacksUndo) throw new CallFailed({ ...unknown, ...unsent });
        const keyed = { ...request, idempotencyKey: `key${this.#keys++}` };
        return await ask(bounds, (calls) => calls.undoDrain(keyed, bounds));
      },
      watchEvacuation: (id, bounds) => this.#watch(id, bounds),
      stopEvacuation: (id, bounds) => ask(bounds, (calls) => calls.stopEvacuation(id, bounds)),
      cordonInstance: (name, cordoned, bounds) => ask(bounds, (calls) => calls.cordonInstance(name, cordoned, bounds)),
      listInstances: (bounds) => ask(bounds, (calls) => calls.listInstances(bounds)),
      listAddresses: (filter, bounds) => ask(bounds, (calls) => calls.listAddresses(filter, bounds)),
      listFloatingAddresses: (filter, bounds) => ask(bounds, (calls) => calls.listFloatingAddresses(filter, bounds)),
      listRemaps: (filter, bounds) => ask(bounds, (calls) => calls.listRemaps(filter, bounds)),
      previewRemap: (request, bounds) => ask(bounds, (calls) => calls.previewRemap(request, bounds)),
      listMembers: async () => [],
      getStatus: async () => noControlPlane,
    };
  }

  #localCalls({ coordinator }: SimulatedCoordinator): HostCalls {
    const api = Object.assign(coordinator, { listMembers: async () => accept([]) }) as unknown as CoordinatorApi;
    return localCalls({ api, status: async () => noControlPlane, clock: this.#cluster.clock }, "ops");
  }

  /** Goes on at the next leader, like a client's watch. */
  async *#watch(id: string, bounds: Bounds): ReturnType<HostCalls["watchEvacuation"]> {
    const watches = new Map<SimulatedCoordinator, ReturnType<typeof open>>();
    const open = (leader: SimulatedCoordinator) =>
      this.#localCalls(leader).watchEvacuation(id, bounds)[Symbol.asyncIterator]();
    for (;;) {
      const next = await this.#atLeader(bounds, async (leader) => {
        const watch = watches.get(leader) ?? open(leader);
        watches.delete(leader);
        const message = await watch.next();
        watches.set(leader, watch);
        return message;
      });
      if (next.done) return;
      yield next.value;
    }
  }

  /** Repeats the call if its coordinator crashes or does not lead. Like a client, it gives up at once if none runs. */
  async #atLeader<T>({ signal }: Bounds, call: (leader: SimulatedCoordinator) => Promise<T>): Promise<T> {
    const { clock, coordinators } = this.#cluster;
    for (; ; await clock.sleep(retryMs, signal)) {
      signal.throwIfAborted();
      if (coordinators.every(({ hasCrashed }) => hasCrashed))
        throw new CallFailed(
          { code: "INTERNAL", message: "nobody answers", grpcCode: status.UNAVAILABLE, ...unsent },
          true,
        );
      const [leader] = this.#cluster.leaders;
      if (leader === undefined) continue;
      const lost = Promise.withResolvers<undefined>();
      using _look = clock.every(retryMs, () => (leader.hasCrashed || signal.aborted) && lost.resolve(undefined));
      const answer = await Promise.race([call(leader).then((value) => ({ value }), throwUnlessLost), lost.promise]);
      if (answer !== undefined) return answer.value;
    }
  }
}

function throwUnlessLost(error: unknown): undefined {
  const isLost = error instanceof CallFailed && ["NOT_LEADER", "STORE_UNAVAILABLE"].includes(error.code);
  if (!isLost && !(error instanceof Refusal)) throw error;
  return undefined;
}

function textOf(error: Error): string {
  const next = error instanceof CallFailed ? error.received.details["next"] : undefined;
  return next === undefined ? error.message : `${error.message} (${next})`;
}
