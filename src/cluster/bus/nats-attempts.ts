/**
 * Makes the NATS client close a connection attempt that has timed out.
 *
 * Version 2.29 leaves its socket open. If the server greets late and then closes that socket, the client takes this for the
 * loss of its present connection, and opens a second one. Both then feed one parser: messages come twice, or mixed up.
 */
import { NodeTransport } from "nats/lib/src/node_transport.js";

// The client calls this on the previous transport before each attempt.
NodeTransport.prototype.discard = function (this: NodeTransport): void {
  // A transport that is done reports no loss.
  this.done = true;
  this.socket?.destroy();
};
