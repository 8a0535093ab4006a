/**
 * Encodes the states of agents for the coordinator, which needs the bytes for the digest and again for the message.
 *
 * A remap changes one address of an agent. The others stay the same objects (see projection.ts), and their bytes are kept.
 */
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import type { Fence } from "../../../core/node/fence.ts";
import type { AgentAddress, AgentState } from "../../../core/node/state.ts";
import { AgentState as AgentStateMessage, Fence as FenceMessage } from "../../gen/baton/v1/node.ts";
import { agentAddressToProto, agentStateToProto, fenceToProto } from "./node-codec.ts";

/** Field numbers of NodeDirective.state, DesiredState.fence and DesiredState.agent. */
const field = { state: 1, fence: 1, agent: 2 } as const;

const noFields = AgentStateMessage.create();
const addressBytes = new WeakMap<AgentAddress, Uint8Array>();
const stateBytes = new WeakMap<AgentState, Uint8Array>();
/** One for all, because a new writer allocates its buffer several times. */
const sharedWriter = new BinaryWriter();

/** The same bytes as from the generated encoder. */
export function agentStateBytes(state: AgentState): Uint8Array {
  const known = stateBytes.get(state);
  if (known !== undefined) return known;
  const addresses = state.addresses.map(bytesOfAddress);
  const { fabric, probeSource, ...rest } = agentStateToProto({ ...state, addresses: [] });
  const writer = AgentStateMessage.encode({ ...noFields, fabric, probeSource }, emptyWriter());
  for (const address of addresses) writer.raw(address);
  const bytes = AgentStateMessage.encode({ ...noFields, ...rest }, writer).finish();
  stateBytes.set(state, bytes);
  return bytes;
}

/** The NodeDirective with this state. */
export function agentDirectiveBytes(fence: Fence, state: AgentState): Uint8Array {
  const fenceMessage = fenceToProto(fence);
  const agent = agentStateBytes(state);
  const writer = emptyWriter().tag(field.state, WireType.LengthDelimited).fork();
  FenceMessage.encode(fenceMessage, writer.tag(field.fence, WireType.LengthDelimited).fork()).join();
  return writer.tag(field.agent, WireType.LengthDelimited).bytes(agent).join().finish();
}

function bytesOfAddress(address: AgentAddress): Uint8Array {
  const known = addressBytes.get(address);
  if (known !== undefined) return known;
  const bytes = AgentStateMessage.encode(
    { ...noFields, addresses: [agentAddressToProto(address)] },
    emptyWriter(),
  ).finish();
  addressBytes.set(address, bytes);
  return bytes;
}

/** Discards what an encoder that threw has left. */
function emptyWriter(): BinaryWriter {
  sharedWriter.finish();
  return sharedWriter;
}
