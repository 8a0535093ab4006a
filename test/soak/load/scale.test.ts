/**
 * A small run of `npm run bench -- scale`: real coordinators, NATS and tracker, and simulated nodes. It judges bytes and
 * processor time, which do not depend on how busy the machine is.
 */
import { expect, test } from "vitest";
import { benchScale } from "../../bench/scale.ts";

const signal = AbortSignal.timeout(290_000);
/** Several times what it takes, because this short run ends before the runtime has optimised the code. */
const processorMsMax = 150;
const bytesMax = 2_000;
/** Fewer than there are nodes: only source, target and gateways get states. */
const statesMax = 35;

test("a remap costs little in a long table, and a coordinator that restarts with it and many finished remaps leads again", {
  timeout: 300_000,
}, async () => {
  const size = { agents: 200, addresses: 5_000, coordinators: 1, nats: 1, finished: 5_000 };
  const measurements = { inTurn: 3, atOnce: 30, waves: 1, settleMs: 100 };
  const result = await benchScale({ ...size, ...measurements, say: () => undefined, signal });
  expect(result.oneRemap.bytesToEachGateway).toBeLessThan(bytesMax);
  expect(result.oneRemap.messagesToNodes).toBeLessThan(statesMax);
  expect(result.waves[0]?.processorMs, JSON.stringify(result)).toBeLessThan(processorMsMax);
});
