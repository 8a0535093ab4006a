/** Orders the agent's hook during the drain of floating addresses, and finds out who holds the connections that stay. */
import type { DrainStatus } from "../../core/api/drain.ts";
import type { ClientEvidence } from "../../core/api/maintenance.ts";
import { isHookDue } from "../../core/maintenance/drain-hook.ts";
import type { Closing } from "../../core/maintenance/returning-clients.ts";
import { type DrainingAddress, HeldConnectionsWatch } from "../../host/connections/held-connections.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { followedPorts } from "../../host/dataplane/floating/ports.ts";
import { type DrainHookSettings, readDrainHook } from "../../host/hooks/drain-hook.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { RecordedMove } from "../history/moves.ts";
import { FloatingKernelReader } from "../kernel-reader.ts";
import { handingHolders } from "../new-paths.ts";
import { DrainRequestFile } from "../planned/drain-request.ts";
import { closingsOf } from "./closings.ts";
import type { Progress } from "./progress.ts";

export class DrainStatusWatch implements Disposable {
  readonly #resources = new DisposableStack();
  readonly #kernelReader = this.#resources.use(new FloatingKernelReader());
  readonly #settings: DrainHookSettings;
  readonly #addresses: readonly FloatingAddress[];
  readonly #clock: Clock;
  readonly #requests: DrainRequestFile;
  readonly #connections: HeldConnectionsWatch;
  readonly #beganMs: number;
  /** When the host last had connections. */
  #busyMs = Number.NEGATIVE_INFINITY;

  /** Create it when the addresses have moved, and the checks have passed. */
  constructor(settings: DrainHookSettings, addresses: readonly FloatingAddress[], clock: Clock) {
    this.#settings = settings;
    this.#addresses = addresses;
    this.#clock = clock;
    this.#beganMs = clock.monotonicMs();
    this.#requests = new DrainRequestFile(settings);
    // The drain works without these details.
    this.#connections = this.#resources.use(new HeldConnectionsWatch(clock, () => undefined));
  }

  /** What the hook and the cuts of this drain have closed, also under an earlier command. Call it after {@link look}. */
  closings(moves: readonly RecordedMove[]): Closing[] {
    const hasHook = this.#settings.drainHook !== undefined && this.#requests.read()?.hookOrder !== undefined;
    const idleMs = this.#clock.monotonicMs() - this.#busyMs;
    return closingsOf(this.#addresses, moves, { hasHook, idleMs, nowMs: this.#clock.nowMs() });
  }

  /** @param clients undefined: the caller only waits, and orders nothing */
  look(progress: Progress | undefined, clients: readonly ClientEvidence[] | undefined): DrainStatus {
    const nowMs = this.#clock.monotonicMs();
    const isNeeded = this.#settings.drainHook !== undefined && (progress?.remaining ?? 0) > 0;
    if (isNeeded && clients !== undefined && isHookDue(clients, nowMs - this.#beganMs)) this.#requests.orderHook();
    const order = this.#requests.read()?.hookOrder;
    if ((progress?.remaining ?? 0) > 0) this.#busyMs = nowMs;
    const draining = this.#addresses.flatMap((entry) => this.#describe(entry, progress));
    return { hook: readDrainHook(this.#settings, order), ...this.#connections.look(draining) };
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #describe(entry: FloatingAddress, progress: Progress | undefined): DrainingAddress[] {
    const { address } = entry;
    const { tcp = 0, udp = 0, groups } = progress?.draining.get(address) ?? {};
    if (groups === undefined || tcp + udp === 0) return [];
    const mayAsk = (): boolean => handingHolders(entry, this.#kernelReader).length > 0;
    const isKept = followedPorts(entry, "tcp");
    return [{ address, private: address, generation: 0n, remaining: tcp + udp, ports: groups.ports, isKept, mayAsk }];
  }
}
