/** Asks a tracker without TLS, and prints the refusal. Argument: its endpoint. */
import { TrackerServiceClient } from "../../../src/cluster/gen/baton/v1/tracker.ts";
import { dial, unary } from "../../../src/cluster/rpc/client/client.ts";

const client = dial(TrackerServiceClient, process.argv[2] ?? "");
const request = { keys: [], columns: undefined, atLeast: [], layouts: [] };
const bounds = { signal: new AbortController().signal, deadlineMs: 30_000 };
process.stdout.write(await unary(client, "lookupFlows", request, bounds).then(() => "answered", String));
client.close();
