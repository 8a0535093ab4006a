/** Leaves streams one copy, and prints the numbers that NATS confirms. Arguments: a coordinator's identity, the server, the streams. */
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";

const [file = "", server = "", ...names] = process.argv.slice(2);
await using bus = connectBus({ servers: [server], name: "operator", identity: Identity.read(file) });
const { streams } = await (await bus.connection(AbortSignal.timeout(60_000))).jetstreamManager();
const lowered = await Promise.all(names.map((name) => streams.update(name, { num_replicas: 1 })));
for (const { config } of lowered) console.log(config.num_replicas);
