/** Prints the first message of the audit. Arguments: the only settings of a collector, which are servers, a CA and a key. */
import { readFileSync } from "node:fs";
import { connect, nkeyAuthenticator } from "nats";

const [servers = "", caFile = "", seedFile = ""] = process.argv.slice(2);
const authenticator = nkeyAuthenticator(readFileSync(seedFile));
const connection = await connect({ servers: servers.split(","), tls: { caFile }, authenticator });
const consumer = await connection.jetstream().consumers.get("BATON_AUDIT");
process.stdout.write(`${(await consumer.next())?.string()}\n`);
await connection.close();
