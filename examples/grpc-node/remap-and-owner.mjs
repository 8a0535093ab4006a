// Moves an address over gRPC, and asks who owns a connection from before the move. README.md says how to run it.
import { randomUUID } from "node:crypto";
import { call, connect } from "./channel.mjs";

const [address, target] = process.argv.slice(2);
const [endpoint] = process.env.BATON_ENDPOINT?.split(",") ?? [];
if (!endpoint || !target) throw new Error("set BATON_ENDPOINT, and name an address and an instance");

const remaps = connect("RemapService", endpoint);
const owners = connect("OwnerService", endpoint);
// A coordinator passes each question to the tracker that has the shard.
const trackers = connect("TrackerService", endpoint);

/** @type {{ flows: any[] }[]} */
const pages = await trackers.listFlows({ address, limit: 1 }).toArray();
const [old] = pages.flatMap((page) => page.flows);

const { id } = await call(remaps, "createRemap", { address, target, idempotencyKey: randomUUID() });
const watch = remaps.watchRemap({ id });
/** @param {{ phase: string }} remap */
const hasSwitchedOrEnded = (remap) => /DRAINING|COMPLETED|ABORTED/.test(remap.phase);
const { phase, error } = await watch.find(hasSwitchedOrEnded);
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
