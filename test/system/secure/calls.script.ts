/**
 * Calls a cluster without a pause, as a person's program. Prints each failure, and a summary when standard input ends. After
 * the input line "ADDRESS TARGET" it also previews that remap, which must not be refused for a disconnected node.
 */
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { BatonClient } from "../../../src/sdk/client/client.ts";

const [endpoints = "", identity = ""] = process.argv.slice(2);
let isEnded = false;
let remap: { readonly address: string; readonly target: string } | undefined;
createInterface({ input: process.stdin })
  .on("line", (line) => {
    const [address = "", target = ""] = line.split(" ");
    remap = { address, target };
  })
  .once("close", () => {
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
    const preview = remap && (await (fresh ?? client).previewRemap(remap));
    const refusal = preview?.refusals.find(({ code }) => code.endsWith("_DOWN"));
    if (refusal !== undefined) throw new Error(refusal.message);
  } catch (error) {
    summary.failures++;
    console.error(new Date().toISOString(), String(error));
  }
  summary.calls++;
  summary.slowestMs = Math.max(summary.slowestMs, Math.round(performance.now() - beganMs));
  await setTimeout(remap === undefined ? 100 : 20);
}
console.log(JSON.stringify(summary));
