/** Calls a cluster without a pause, as a person's program. Prints each failure, and a summary when standard input ends. */
import { setTimeout } from "node:timers/promises";
import { BatonClient } from "../../../src/client/client.ts";

const [endpoints = "", identity = ""] = process.argv.slice(2);
let isEnded = false;
process.stdin.resume().once("end", () => {
  isEnded = true;
});
const summary = { calls: 0, failures: 0, slowestMs: 0 };
using client = new BatonClient(endpoints, { identity });
while (!isEnded) {
  // Every other round has connections of its own, with a new handshake.
  using fresh = summary.calls % 2 === 0 ? undefined : new BatonClient(endpoints, { identity });
  const beganMs = performance.now();
  try {
    await (fresh ?? client).listAddresses();
    await (fresh ?? client).listShards();
  } catch (error) {
    summary.failures++;
    console.error(new Date().toISOString(), String(error));
  }
  summary.calls++;
  summary.slowestMs = Math.max(summary.slowestMs, Math.round(performance.now() - beganMs));
  await setTimeout(100);
}
console.log(JSON.stringify(summary));
