// Finds the leading coordinator, and prints the phase of a remap. README.md says how to run it.
import { setTimeout as sleep } from "node:timers/promises";
import grpc from "@grpc/grpc-js";
import { call, connect, errorInfo } from "./channel.mjs";

// After these, another coordinator may answer. Repeat only calls that change nothing, or that have an idempotencyKey.
const tryNext = [grpc.status.UNAVAILABLE, grpc.status.DEADLINE_EXCEEDED];

/** @type {(endpoints: string[], method: string, request: object) => Promise<any>} */
async function callLeader(endpoints, method, request) {
  const giveUpAt = Date.now() + 45_000;
  let leader;
  for (let next = 0; ;) {
    const client = connect("RemapService", leader ?? endpoints[next++ % endpoints.length]);
    try {
      return await call(client, method, request);
    } catch (/** @type {any} */ error) {
      if (!tryNext.includes(error.code) || Date.now() > giveUpAt) throw error;
      leader = errorInfo(error)?.metadata.leader;
      if (leader === undefined && next % endpoints.length === 0) await sleep(250);
    } finally {
      client.close();
    }
  }
}

const [id] = process.argv.slice(2);
const endpoints = process.env.BATON_ENDPOINT;
if (!endpoints || !id) throw new Error("set BATON_ENDPOINT, and name the id of a remap");
const remap = await callLeader(endpoints.split(","), "getRemap", { id });
// grpc-js keeps its connection to a silent coordinator open, so the process would not end by itself.
process.stdout.write(`${remap.phase}\n`, () => process.exit());
