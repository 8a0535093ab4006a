/** Finds out which host of a pair holds the floating addresses. */
import { waitFor } from "../../../src/runtime/retry.ts";
import { runCommand } from "../command.ts";
import type { OpenLab } from "../directory.ts";
import type { Host } from "../plan.ts";
import { floatingAddresses } from "./configuration.ts";

/** Waits until this host has all floating addresses, and no other host has one. */
export async function untilHeldBy(
  { plan }: OpenLab,
  holder: string,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  const addresses = floatingAddresses(plan);
  const isRight = async ({ name, namespace }: Host): Promise<boolean> => {
    const own = await runCommand("ip", ["-n", namespace, "-brief", "address", "show", "eth0"]);
    return addresses.every((address) => own.includes(` ${address}/`) === (name === holder));
  };
  await waitFor(async () => (await Promise.all(plan.hosts.map(isRight))).every(Boolean), {
    signal,
    timeoutMs,
    intervalMs: 100,
    what: `keepalived to move ${addresses.join(" and ")} to ${holder}`,
  });
}
