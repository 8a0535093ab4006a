/** An actor with the tables of a gateway between eth0 and eth1. It has no coordinator, and sends no proofs. */
import { pino } from "pino";
import type { GatewayState } from "../../../src/core/node/state.ts";
import { FastPath } from "../../../src/gateway/fast-path.ts";
import { FastPathHostWatch } from "../../../src/gateway/fast-path-host.ts";
import { KernelTable } from "../../../src/gateway/kernel-table.ts";
import { gatewayTable } from "../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { gatewayGuard } from "../../../src/host/dataplane/nft/guard-table.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { OwnedTables } from "../../../src/host/kernel/nftables/owned-tables.ts";
import { devices } from "../../unit/host/dataplane/gateway-states.ts";
import { serveCalls } from "../kernel/actor.ts";

let open: { readonly table: KernelTable; readonly fastPath: FastPath } | undefined;
let nowMs = 0;

function parts(): NonNullable<typeof open> {
  if (open === undefined) throw new Error("call open first");
  return open;
}

const calls = {
  open(withFastPath: boolean): void {
    const fastPath = new FastPath(
      withFastPath ? new FastPathHostWatch(devices) : undefined,
      new OwnedTables(),
      pino({ level: "silent" }),
    );
    open = { fastPath, table: new KernelTable(new Nftables(), fastPath) };
  },

  apply(state: GatewayState): void {
    const { table } = parts();
    const outcome = table.write(gatewayTable(devices, state, new Set()), undefined);
    const refusal = outcome.ok ? table.guard(gatewayGuard({ ...devices, ...state })) : outcome.message;
    if (refusal !== undefined) throw new Error(refusal);
  },

  /** Lets time pass, and follows the host. Returns for each family "" or why it takes the normal way. */
  keep(passedMs = 0): Record<number, string> {
    const { table, fastPath } = parts();
    nowMs += passedMs;
    table.keepFastPath(nowMs);
    return Object.fromEntries(
      [...fastPath.obstacles].map(([family, why]) => [family, Object.values(why ?? {}).join(": ")]),
    );
  },

  packets: () => parts().fastPath.packets(),
};

export type GatewayKernelCalls = typeof calls;

serveCalls(calls);
