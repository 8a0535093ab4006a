/** Acts as an agent of a lab that does what its role does not allow. Arguments: NATS server, identity file. */
import { headers } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { flowStreamName } from "../../../src/core/flow/events.ts";
import { rowOf } from "../../support/flows.ts";
import { Speaker } from "../../support/tracker.ts";

const [server = "", file = ""] = process.argv.slice(2);
const signal = AbortSignal.timeout(60_000);
await using bus = connectBus({ servers: [server], name: "member", identity: Identity.read(file) });
const connection = await bus.connection(signal);
const { streams } = await connection.jetstreamManager();

// Publishes every event again with its proof, the newest first: a flow would open after its end.
const { first, last } = await bus.streamRange(flowStreamName, signal);
for (let sequence = last; sequence >= first; sequence--) {
  const { subject, data, header } = await streams.getMessage(flowStreamName, { seq: Number(sequence) });
  const proof = headers();
  proof.set("Baton-Proof", header.get("Baton-Proof"));
  await connection.request(subject, data, { headers: proof, timeout: 10_000 });
}

await new Speaker(bus, signal, { instance: "vm-a" }).say({ kind: "changes", rows: [rowOf(1)], coalesced: [] });
