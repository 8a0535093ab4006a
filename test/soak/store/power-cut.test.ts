/** All control hosts lose their power, and with it their unsynchronised writes, in every phase of a remap. */
import { afterAll, beforeAll, describe, it, vi } from "vitest";
import type { LabOptions } from "../../../services/lab/options.ts";
import { newNatsServer } from "../../support/nats-server.ts";
import { hasLoopDevices } from "../../system/power/disk.ts";
import { cutMs, type Moment, moments, PowerCuts } from "../../system/power/power-cuts.ts";
import { isFull } from "../extent.ts";

/** The stages `return` and `barrier` are stored, and logged, only if they last 200 ms. */
const delayMs = 150;

function cutAtEach(some: readonly Moment[], options: Partial<LabOptions>, natsServer?: string): void {
  let cuts: PowerCuts;

  beforeAll(async () => {
    if (natsServer !== undefined) vi.stubEnv("BATON_NATS_SERVER", natsServer);
    cuts = await PowerCuts.start("cuts", options, delayMs);
  }, cutMs);

  afterAll(async () => {
    await cuts?.[Symbol.asyncDispose]();
    vi.unstubAllEnvs();
  });

  it.each(some)("at %s moves no address back, and breaks no connection (F12)", async (moment) => {
    await cuts.cutAt(moment);
  });
}

describe.skipIf(!hasLoopDevices)("a power cut of one control host", { timeout: cutMs }, () => {
  cutAtEach(isFull ? moments : ["arming", "aborting", "flip", "barrier", "completed"], { gateways: 2, secure: true });
});

describe.skipIf(!hasLoopDevices || !newNatsServer)("a power cut of three control hosts", { timeout: cutMs }, () => {
  cutAtEach(isFull ? moments : ["flip"], { nats: 3, coordinators: 3, trackers: 3 }, newNatsServer);
});
