/** Watches the disks of a coordinator and of its NATS server. */
import { dirname } from "node:path";
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import { writeFaultOfSingle } from "../../src/cluster/bus/write-fault.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import type { ControlKeeper } from "../../src/coordinator/control-hosts/keeper.ts";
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
  readonly log: Logger;
}

export interface Disks extends AsyncDisposable {
  readonly trouble: () => string | undefined;
}

export function watchDisks({ config, bus, store, log }: DiskParts, keeper: ControlKeeper | undefined): Disks {
  const files = [config.authority?.file, config.authority?.natsUsersFile].filter((file) => file !== undefined);
  const own = new DiskWatch(files.map(dirname), log);
  const writeFault = async (signal: AbortSignal): Promise<string | undefined> => {
    const ofSingle = async (): Promise<string | undefined> => {
      if (store.isOutOfStorage) return "no space left within max_file_store";
      return bus.connected ? await writeFaultOfSingle(await bus.connection(signal)) : undefined;
    };
    return await abortable(keeper?.writeFault(ofSingle) ?? ofSingle(), signal);
  };
  const recovery = new ServerRecovery({ server: keeper?.server, writeFault, clock, log });
  const end = new AbortController();
  const running = recovery.run(end.signal);
  return {
    trouble: () => own.trouble ?? recovery.trouble,
    async [Symbol.asyncDispose]() {
      own[Symbol.dispose]();
      end.abort();
      await running;
    },
  };
}
