/** Fails a command while an instance is in use, so that a script does not stop it. */
import type { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import type { Remap } from "../../src/core/api/remap.ts";
import { type Use, type UseFacts, usesOf, usesOfSource } from "../../src/core/api/use.ts";
import { offlineNotice } from "../../src/core/maintenance/notices.ts";
import { inUse } from "../../src/core/maintenance/reasons.ts";
import { exitCodes } from "./exit-code.ts";
import { CommandFailed } from "./failure.ts";
import type { Shell } from "./shell.ts";

/** The instance has no part in any address. */
export async function expectFree(coordinators: BatonClient, instance: string): Promise<void> {
  expectNone(await readUses(coordinators, instance));
}

export async function readUses(coordinators: BatonClient, instance: string): Promise<readonly Use[]> {
  const [facts, floating] = await Promise.all([readFacts(coordinators), coordinators.listFloatingAddresses()]);
  return usesOf(instance, { ...facts, floating });
}

/** The sources serve nothing of what these remaps have moved. */
export async function expectFreeSources(coordinators: BatonClient, remaps: readonly Remap[]): Promise<void> {
  const facts = await readFacts(coordinators, remaps.length === 1 ? remaps[0]?.address : undefined);
  expectNone(remaps.flatMap((remap) => usesOfSource(remap, facts)));
}

/** An address may move between two calls, so the remaps are read before and after the addresses. */
async function readFacts(coordinators: BatonClient, address?: Remap["address"]): Promise<UseFacts> {
  const open = () =>
    coordinators.listRemaps({ ...(address && { address }), openOnly: true, limit: Number.MAX_SAFE_INTEGER });
  const before = await open();
  const addresses = await coordinators.listAddresses();
  return { addresses, remaps: [...before, ...(await open())] };
}

function expectNone(uses: readonly Use[]): void {
  const [reason] = inUse({ uses });
  if (reason !== undefined) throw new CommandFailed(exitCodes.failed, reason.text, reason.next);
}

export async function warnIfOffline(shell: Shell, coordinators: BatonClient, host: string): Promise<void> {
  const instances = await coordinators.listInstances();
  warnOf(
    shell,
    offlineNotice({ host, isOffline: instances.some(({ name, connected }) => name === host && !connected) }),
  );
}

/** Prints the verdict's sentences in the form of other warnings. */
export function warnOf({ terminal }: Shell, notices: readonly string[]): void {
  for (const notice of notices) terminal.note(`warning: ${notice.charAt(0).toLowerCase()}${notice.slice(1, -1)}`);
}
