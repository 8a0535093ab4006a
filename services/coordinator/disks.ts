/** Watches the disks of a coordinator and of its NATS server. */
import { dirname } from "node:path";
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import { writeFaultOfSingle } from "../../src/cluster/bus/write-fault.ts";
import type { Membership } from "../../src/cluster/membership/membership.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import type { ControlKeeper } from "../../src/coordinator/control-hosts/keeper.ts";
import { haveMajority } from "../../src/coordinator/control-hosts/plan.ts";
import { ServerRecovery } from "../../src/coordinator/control-hosts/server-recovery.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import { systemClock as clock } from "../../src/runtime/clock.ts";
import { DiskWatch } from "../../src/runtime/disk-watch.ts";
import type { Logger } from "../../src/runtime/log.ts";
import type { Store } from "./store.ts";

export interface DiskParts {
  readonly config: CoordinatorConfig;
  readonly bus: NatsBus;
  readonly store: Store;
  readonly membership: Membership;
  readonly log: Logger;
}

export interface Disks extends AsyncDisposable {
  readonly trouble: () => string | undefined;
  /** Whether this coordinator can't write to its disk, and another one has no trouble. */
  readonly shouldYield: () => boolean;
}

export function watchDisks(parts: DiskParts, keeper: ControlKeeper | undefined): Disks {
  const { config, bus, store, membership, log } = parts;
  const files = [config.authority?.file, config.authority?.natsUsersFile].filter((file) => file !== undefined);
  const own = new DiskWatch(files.map(dirname), log);
  const writeFault = async (signal: AbortSignal): Promise<string | undefined> => {
    const ofSingle = async (): Promise<string | undefined> => {
      if (store.isOutOfStorage) return "no space left within max_file_store";
      return bus.connected ? await writeFaultOfSingle(await bus.connection(signal)) : undefined;
    };
    return await abortable(keeper?.writeFault(ofSingle) ?? ofSingle(), signal);
  };
  const isDispensable = (): boolean => {
    const plan = keeper?.publishedPlan;
    return plan !== undefined && plan.move === undefined && haveMajority(plan, othersWithoutTrouble(membership));
  };
  const recovery = new ServerRecovery({ server: keeper?.server, writeFault, isDispensable, clock, log });
  const end = new AbortController();
  const running = recovery.run(end.signal);
  return {
    trouble: () => own.trouble ?? recovery.trouble,
    shouldYield: () => own.trouble !== undefined && othersWithoutTrouble(membership).length > 0,
    async [Symbol.asyncDispose]() {
      own[Symbol.dispose]();
      end.abort();
      await running;
    },
  };
}

/** The names of the other coordinators that run and report no trouble. */
function othersWithoutTrouble(membership: Membership): readonly string[] {
  return membership
    .members()
    .filter(({ name, roles }) => roles.includes("coordinator") && name !== membership.self.name)
    .filter(({ state, trouble }) => state === "alive" && trouble === undefined)
    .map(({ name }) => name);
}
