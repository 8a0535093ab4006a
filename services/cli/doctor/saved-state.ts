/** Reads the fabric and the public addresses from the state that this host's agent or gateway has saved. */
import { agentStateFile } from "../../../src/agent/config.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import type { IpAddress, Prefix } from "../../../src/core/flow/address.ts";
import type { AgentAddress } from "../../../src/core/node/state.ts";
import { gatewayStateFile } from "../../../src/gateway/config.ts";
import { readStateFile } from "../../../src/runtime/state-file.ts";

interface Stateful {
  readonly stateDirectory: string;
}

export interface SavedState {
  readonly fabric: readonly Prefix[];
  /** Those of an agent. */
  readonly addresses?: readonly Pick<AgentAddress, "address" | "onHost" | "packetSize">[];
  /** Present if a provider may translate an address to a private address that has none now. */
  readonly spares?: readonly IpAddress[];
}

/** Empty if there is no state that can be read. */
export async function savedState(agent: Stateful | undefined, gateway: Stateful | undefined): Promise<SavedState> {
  const reading = gateway
    ? readStateFile(gatewayStateFile(gateway), desiredStateCodec("gateway"))
    : agent && readStateFile(agentStateFile(agent), desiredStateCodec("agent"));
  const content = await reading?.catch(() => undefined);
  return content?.kind === "found" ? content.value.state : { fabric: [] };
}
