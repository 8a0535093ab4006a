// Moves an address over gRPC, and asks who owns a connection from before the move.
//   node remap-and-owner.mjs ADDRESS INSTANCE
// It needs the packages @grpc/grpc-js and @grpc/proto-loader, and the proto files of the package baton.
// BATON_ENDPOINT is the leading coordinator. On a control host that is unix:/run/baton/coordinator.sock.
// At a TCP port of a secure cluster, BATON_KEYS is the directory of `baton users export`.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const [address, target] = process.argv.slice(2);
const [endpoint] = process.env.BATON_ENDPOINT?.split(",") ?? [];
if (!endpoint || !target) throw new Error("set BATON_ENDPOINT, and name an address and an instance");

const keys = endpoint.startsWith("unix:") ? undefined : process.env.BATON_KEYS;
const credentials = keys
  ? grpc.credentials.createSsl(...["ca", "key", "cert"].map((name) => readFileSync(`${keys}/${name}.pem`)))
  : grpc.credentials.createInsecure();

const files = ["baton/v1/owner.proto", "baton/v1/remap.proto", "baton/v1/tracker.proto"];
const includeDirs = [fileURLToPath(new URL("proto", import.meta.resolve("baton/package.json")))];
const options = { includeDirs, enums: String, defaults: true, oneofs: true };
const { baton } = grpc.loadPackageDefinition(loadSync(files, options));
const remaps = new baton.v1.RemapService(endpoint, credentials);
const owners = new baton.v1.OwnerService(endpoint, credentials);
// A coordinator passes each question to the tracker that has the shard.
const trackers = new baton.v1.TrackerService(endpoint, credentials);
const call = (client, method, request) => promisify(client[method]).call(client, request);

const pages = await trackers.listFlows({ address, limit: 1 }).toArray();
const [old] = pages.flatMap((page) => page.flows);

const { id } = await call(remaps, "createRemap", { address, target, idempotencyKey: randomUUID() });
const watch = remaps.watchRemap({ id });
const { phase, error } = await watch.find((remap) => /DRAINING|COMPLETED|ABORTED/.test(remap.phase));
watch.on("error", () => undefined).cancel();
if (phase === "REMAP_PHASE_ABORTED") throw new Error(error.message);
console.log(`new connections go to ${target}`);

if (old === undefined) console.log("no connection was open");
else {
  const { answers } = await call(owners, "lookupOwners", { keys: [old.key] });
  const [{ kind, owner }] = answers;
  console.log(`${old.key.peer} port ${old.key.peerPort} is ${owner ? `owned by ${owner}` : kind}`);
}
for (const client of [remaps, owners, trackers]) client.close();
