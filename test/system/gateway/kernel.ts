/** Gives a namespace the tables of a gateway, for as long as the returned process lives. */
import type { GatewayState } from "../../../src/core/node/state.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { Actor } from "../kernel/actor.ts";
import type { Namespace } from "../kernel/namespace.ts";
import type { GatewayKernelCalls } from "./kernel.script.ts";

export type GatewayKernel = Actor<GatewayKernelCalls>;

const timeoutMs = 10_000;

/** With the fast path, it waits until packets take it: the kernel may notice a new device's carrier a second late. */
export async function startGatewayKernel(
  namespace: Namespace,
  state: GatewayState,
  withFastPath: boolean,
): Promise<GatewayKernel> {
  await using onFailure = new AsyncDisposableStack();
  const kernel = onFailure.use(await Actor.start<GatewayKernelCalls>(namespace, "../gateway/kernel.script.ts"));
  await kernel.call("open", withFastPath);
  await kernel.call("apply", state);
  const isUsed = async (): Promise<boolean> => Object.values(await kernel.call("keep")).includes("");
  const signal = AbortSignal.timeout(2 * timeoutMs);
  if (withFastPath) await waitFor(isUsed, { signal, timeoutMs, what: "the gateway's fast path" });
  onFailure.move();
  return kernel;
}
