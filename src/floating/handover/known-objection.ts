/** What the peers' last reports say against a drain. It asks no peer, because a question makes them write their rules. */
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Trouble } from "../peer-paths.ts";
import { surveyPeers } from "../survey.ts";

export function findKnownObjection(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
): Trouble | undefined {
  for (const peers of surveyPeers(kernelReader, addresses).values()) {
    const healthy = peers.filter(({ trouble }) => trouble === undefined).map(({ address }) => address);
    if (healthy.length === 0) return peers[0]?.trouble;
    if (healthy.every((peer) => (kernelReader.ofPeer("leaves", peer)?.size ?? 0) > 0))
      return {
        found: `${healthy.join(", ")} is drained, or has begun to drain`,
        next: "run  baton resume  there when it is ready",
      };
  }
  return undefined;
}
