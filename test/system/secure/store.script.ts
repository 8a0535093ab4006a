/** Prints the streams of a NATS server as JSON. Arguments: a coordinator's identity, and the server. */
import { createHash } from "node:crypto";
import { connect } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { credentialsOf } from "../../../src/cluster/bus/nats-credentials.ts";

const [file = "", servers = ""] = process.argv.slice(2);
const connection = await connect({ servers, ...credentialsOf(Identity.read(file)), reconnect: false });
const { streams } = await connection.jetstreamManager();
const found: Record<string, object> = {};
for await (const name of streams.names()) {
  const { config, state, cluster } = await streams.info(name);
  const followers = (cluster?.replicas ?? []).filter(({ current, offline }) => current && !offline);
  const messages: string[] = [];
  if (name === "BATON_REMAPS" || name === "BATON_AUDIT")
    for (let seq = state.first_seq; seq <= state.last_seq && seq > 0; seq++) {
      const { subject, data } = await streams.getMessage(name, { seq });
      messages.push(`${seq} ${subject} ${createHash("sha256").update(data).digest("hex").slice(0, 8)}`);
    }
  const holders = config.num_replicas === 1 ? [] : [cluster?.leader, ...followers.map((follower) => follower.name)];
  found[name] = { replicas: config.num_replicas, holders: holders.toSorted(), messages };
}
console.log(JSON.stringify(found));
await connection.close();
