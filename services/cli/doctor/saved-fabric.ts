/** Reads the fabric from the state that this host's agent or gateway has saved. Their configurations don't have it. */
import { agentStateFile } from "../../../src/agent/config.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import type { Prefix } from "../../../src/core/flow/address.ts";
import { gatewayStateFile } from "../../../src/gateway/config.ts";
import { readStateFile } from "../../../src/runtime/state-file.ts";

interface Stateful {
  readonly stateDirectory: string;
}

/** Empty if there is no state that can be read. */
export async function savedFabric(
  agent: Stateful | undefined,
  gateway: Stateful | undefined,
): Promise<readonly Prefix[]> {
  const reading = gateway
    ? readStateFile(gatewayStateFile(gateway), desiredStateCodec("gateway"))
    : agent && readStateFile(agentStateFile(agent), desiredStateCodec("agent"));
  const content = await reading?.catch(() => undefined);
  return content?.kind === "found" ? content.value.state.fabric : [];
}
