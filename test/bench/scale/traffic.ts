/** Counts the states that coordinators send to the simulated nodes of this process. */
import { NodeDirective } from "../../../src/cluster/gen/baton/v1/node.ts";

const decode = NodeDirective.decode.bind(NodeDirective);

NodeDirective.decode = (input, length) => {
  const message = decode(input, length);
  if (message.directive?.$case === "pace") return message;
  const bytes = input instanceof Uint8Array ? input.length : (length ?? 0);
  total.messages++;
  total.bytes += bytes;
  if (message.directive?.$case === "state" && message.directive.value.state?.$case === "gateway") noteGateway(bytes);
  if (message.directive?.$case === "gatewayChange") noteGateway(bytes);
  return message;
};

interface Traffic {
  messages: number;
  bytes: number;
}

const total: Traffic = { messages: 0, bytes: 0 };
const toGateways: Traffic = { messages: 0, bytes: 0 };

function noteGateway(bytes: number): void {
  toGateways.messages++;
  toGateways.bytes += bytes;
}

/** What all nodes have received since the start, and what of it the gateways have. */
export function received(): { readonly total: Readonly<Traffic>; readonly gateways: Readonly<Traffic> } {
  return { total: { ...total }, gateways: { ...toGateways } };
}
