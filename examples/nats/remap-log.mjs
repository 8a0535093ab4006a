// Prints the newest state of each remap, and then every change. README.md says how to run it.
import { readFileSync } from "node:fs";
import { DeliverPolicy, jetstream } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

const servers = process.env.BATON_NATS_SERVERS?.split(",");
if (!servers) throw new Error("set BATON_NATS_SERVERS");

const { BATON_KEYS: keys, BATON_INBOX_PREFIX: inboxPrefix = "_INBOX" } = process.env;
const security = keys && {
  tls: { caFile: `${keys}/ca.pem` },
  authenticator: nkeyAuthenticator(Buffer.from(readFileSync(`${keys}/nats.nk`, "utf8").trim())),
  inboxPrefix,
};
const nats = await connect({ servers, maxReconnectAttempts: -1, ...security });
const options = { filter_subjects: "baton.remaps.*", deliver_policy: DeliverPolicy.LastPerSubject };
const consumer = await jetstream(nats).consumers.get("BATON_REMAPS", options);
for await (const message of await consumer.consume()) {
  const { address, source, target, phase } = message.json();
  console.log(`${address} from ${source} to ${target}: ${phase}`);
}
