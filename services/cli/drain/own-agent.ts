/**
 * Compares the coordinator's answer with what the agent of this host knows. A coordinator can't see the addresses of an agent
 * that obeys another cluster, or that has stopped.
 */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import { overlookedAddresses } from "../../../src/core/status/host-addresses.ts";
import { hostSettings } from "../../../src/runtime/host-settings.ts";
import { localAddresses } from "../backup/saved-host.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { savedAddresses } from "../status/host.ts";

/** Does nothing unless `host` is the agent of this host. `moment`: whether the addresses have been moved away. */
export async function expectNoneOverlooked(
  coordinators: Pick<BatonClient, "listInstances" | "listAddresses">,
  { host, directory }: { readonly host: string; readonly directory: string | undefined },
  moment: "before" | "after",
): Promise<void> {
  const { agent } = hostSettings(directory);
  if (agent?.name !== host) return;
  const instance = (await coordinators.listInstances()).find(({ name }) => name === host);
  const own = localAddresses();
  const isConnected = instance?.connected === true;
  // The agent's reports are newer than its files.
  if (isConnected && instance.privateAddresses.some((address) => own.includes(address))) return;
  // Only root can read the files.
  const saved = (await savedAddresses({ agent }).catch(() => undefined)) ?? [];
  if (saved.length === 0) return;
  // The connected agent is another host with this name, so its cluster's addresses say nothing about this host.
  const mapped = isConnected ? [] : (await coordinators.listAddresses()).map(({ address }) => address);
  const overlooked = overlookedAddresses(saved, mapped, moment);
  const [reason] = mayBeSwitchedOff({ host, overlooked }).reasons;
  if (reason !== undefined)
    throw new CommandFailed(moment === "before" ? exitCodes.refused : exitCodes.failed, reason.text, reason.next);
}
