/** All control hosts lose their power, and with it their unsynchronised writes, in every phase of a remap. */
import { afterAll, beforeAll, describe, it } from "vitest";
import { cutMs, moments, PowerCuts } from "../system/power/power-cuts.ts";

/** The stages `return` and `barrier` are stored, and logged, only if they last 200 ms. */
const delayMs = 150;

describe.each([
  ["one control host", { gateways: 2, secure: true }],
  ["three control hosts", { nats: 3, coordinators: 3, trackers: 3 }],
])("a power cut of %s", { timeout: cutMs }, (name, options) => {
  let cuts: PowerCuts;

  beforeAll(async () => {
    cuts = await PowerCuts.start(`cuts-${name.split(" ")[0]}`, options, delayMs);
  }, cutMs);

  afterAll(async () => await cuts?.[Symbol.asyncDispose]());

  it.each(moments)("at %s moves no address back, and breaks no connection (F12)", async (moment) => {
    await cuts.cutAt(moment);
  });
});
