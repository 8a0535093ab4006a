/**
 * Looks up the open connections of an address, and a missing one in every shard, until standard input ends. Prints the
 * number of connections, and at the end the count of each answer. Arguments: identity file, tracker, address.
 */
import { setTimeout } from "node:timers/promises";
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { TrackerClient } from "../../../src/cluster/rpc/client/tracker-client.ts";
import { ip } from "../../support/flows.ts";

const [identity = "", tracker = "", address = ""] = process.argv.slice(2);
useIdentity(Identity.read(identity));
using client = new TrackerClient([tracker]);
const open = (await Array.fromAsync(client.list({ address: ip(address) }))).flat().map(({ key }) => key);
const missing = open
  .slice(0, 1)
  .flatMap((key) => Array.from({ length: 100 }, (_, n) => ({ ...key, address: ip(`203.0.113.${n}`) })));
process.stdout.write(`${open.length}\n`);
const counts: Record<string, number> = {};
for (process.stdin.resume(); !process.stdin.readableEnded; await setTimeout(200)) {
  const answers = await client.lookup([...open, ...missing]);
  for (const [index, answer] of answers.entries()) {
    const detail =
      answer.kind === "owned" ? answer.flow.owner : answer.kind === "unknown" ? answer.reason : answer.kind;
    const text = `${index < open.length ? "open" : "missing"}: ${detail}`;
    counts[text] = (counts[text] ?? 0) + 1;
  }
}
process.stdout.write(`${JSON.stringify(counts)}\n`);
