/** Leaves a stream one copy, and prints the number that NATS confirms. Arguments: a coordinator's identity, the server, the stream. */
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";

const [file = "", server = "", stream = ""] = process.argv.slice(2);
await using bus = connectBus({ servers: [server], name: "operator", identity: Identity.read(file) });
const { streams } = await (await bus.connection(AbortSignal.timeout(60_000))).jetstreamManager();
console.log((await streams.update(stream, { num_replicas: 1 })).config.num_replicas);
