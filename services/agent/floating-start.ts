/** When an agent with floating addresses counts as started. */
import type { FloatingAgent } from "../../src/floating/floating-agent.ts";

/** The longest time for which the agent lets keepalived wait for a peer that does not answer. */
const peersWaitMs = 2_000;

/** After a boot the kernel must first find the peers. Until then this host would refuse the packets of their connections. */
export async function awaitPeers(
  agent: Pick<FloatingAgent, "troubles" | "isResting">,
  tick: () => Promise<void>,
): Promise<void> {
  const endMs = performance.now() + peersWaitMs;
  while (!agent.isResting && agent.troubles().length > 0 && performance.now() < endMs) await tick();
}
