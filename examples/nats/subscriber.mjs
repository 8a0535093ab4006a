// Prints the stored connection events and then the new ones, of one address or of all. README.md says how to run it.
import { readFileSync } from "node:fs";
import { connect, nkeyAuthenticator } from "nats";

const servers = process.env.BATON_NATS_SERVERS?.split(",");
if (!servers) throw new Error("set BATON_NATS_SERVERS");
const address = process.argv[2]?.replace(/[.:]/g, "-") ?? "*";

const { BATON_KEYS: keys, BATON_INBOX_PREFIX: inboxPrefix = "_INBOX" } = process.env;
const security = keys && {
  tls: { caFile: `${keys}/ca.pem` },
  authenticator: nkeyAuthenticator(Buffer.from(readFileSync(`${keys}/nats.nk`, "utf8").trim())),
  inboxPrefix,
};
const nats = await connect({ servers, maxReconnectAttempts: -1, ...security });
const options = { filterSubjects: `baton.connections.${address}.>` };
const consumer = await nats.jetstream().consumers.get("BATON_CONNECTIONS", options);
for await (const batch of await consumer.consume())
  for (const { event, at, peer, peerPort, instance, end, cause, from, to } of batch.json().events) {
    if (event === "opened") console.log(`${at} ${peer} port ${peerPort} opened at ${instance}`);
    if (event === "closed") console.log(`${at} ${peer} port ${peerPort} ended at ${instance}: ${end}`);
    if (event === "gap") console.log(`${at} events of ${instance} may be missing from ${from} to ${to}: ${cause}`);
  }
