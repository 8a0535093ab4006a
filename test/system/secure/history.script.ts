/**
 * Usage: SERVER MEBIBYTES [IDENTITY]. Adds that much random data to the stream BATON_AUDIT, and prints the sequence number and the checksum
 * of the last such message.
 */
import { createHash, randomBytes } from "node:crypto";
import { connect } from "nats";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { credentialsOf } from "../../../src/cluster/bus/nats-credentials.ts";

const [servers = "", mebibytes = "0", identity] = process.argv.slice(2);
const [stream, subject] = ["BATON_AUDIT", "baton.audit.filler"];
const connection = await connect({ servers, ...(identity && credentialsOf(Identity.read(identity))) });
const { streams } = await connection.jetstreamManager();
await streams.update(stream, { max_bytes: 2 ** 29 });
for (let count = 0; count < 2 * Number(mebibytes); count++)
  await connection.jetstream().publish(subject, randomBytes(2 ** 19));
const { seq, data } = await streams.getMessage(stream, { last_by_subj: subject });
process.stdout.write(`${seq} ${createHash("sha256").update(data).digest("hex")}\n`);
await connection.close();
