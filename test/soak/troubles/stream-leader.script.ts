/**
 * Asks a NATS server to lead all streams, and prints those that it did not lead yet. Arguments: a coordinator's identity, the
 * server's endpoint, and its name.
 */
import { connect } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { credentialsOf } from "../../../src/cluster/bus/nats-credentials.ts";

const [file = "", servers = "", preferred = ""] = process.argv.slice(2);
const connection = await connect({ servers, ...credentialsOf(Identity.read(file)), reconnect: false });
const { streams } = await connection.jetstreamManager();
const others: string[] = [];
for await (const name of streams.names()) {
  if ((await streams.info(name)).cluster?.leader === preferred) continue;
  others.push(name);
  await connection.request(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, JSON.stringify({ placement: { preferred } }));
}
console.log(JSON.stringify(others));
await connection.close();
