/** Waits until a running agent has applied its changed configuration. */
import { isDeepStrictEqual } from "node:util";
import { logCommand } from "../../../src/core/api/log-command.ts";
import { type AddressState, AddressStateFiles } from "../../../src/floating/address-state.ts";
import { lockHolderPid } from "../../../src/host/kernel/host-lock.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import { agentFile, type FloatingOptions, readFloating } from "./host-config.ts";

const pollMs = 100;
const timeoutMs = 30_000;

/** Undefined if no agent runs that follows the file. An agent of version 0.3.0 does not, and saves no state. */
export async function untilApplied(
  { clock, signal }: Shell,
  options: FloatingOptions,
): Promise<AddressState | undefined> {
  const endMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    // Another command may change the file meanwhile.
    const config = await readFloating(options);
    if (config === undefined) return undefined;
    const files = new AddressStateFiles(config);
    const pid = await lockHolderPid();
    const state = files.read();
    if (state === undefined || (pid !== state.pid && pid !== "unknown")) return undefined;
    const isCurrent = isDeepStrictEqual(state.wanted, JSON.parse(JSON.stringify(config.floating)));
    // The lengths differ until the agent has dropped an address that was removed by force.
    if (pid === state.pid && isCurrent && state.isApplied && state.served.length === config.served.length) return state;
    if (clock.monotonicMs() >= endMs)
      throw new CommandFailed(
        exitCodes.failed,
        `${agentFile(options)} is written, but the agent has not applied it${state.fault ? `: ${state.fault}` : ""}`,
        `check that the agent uses this file, and read its log:  ${logCommand("agent")}`,
      );
    await clock.sleep(pollMs, signal);
  }
}
