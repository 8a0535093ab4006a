/** The troubles from which a cluster must recover. */

import { blockedUdp, closedPort, largePacketsLost } from "./kinds/broken-path.ts";
import { bootWithFullDisk, fullDisk, unseenFullDisk } from "./kinds/full-disk.ts";
import { hungJetStream, pausedNats } from "./kinds/hung-nats.ts";
import { offForAMonth } from "./kinds/off-for-a-month.ts";
import { partition } from "./kinds/partition.ts";
import { pause } from "./kinds/pause.ts";
import { powerCut } from "./kinds/power-cut.ts";
import { bootWithReadOnlyDisk, readOnlyDisk } from "./kinds/read-only-disk.ts";
import { stalledDisk } from "./kinds/stalled-disk.ts";
import { clockAhead, clockBehind } from "./kinds/wrong-clock.ts";
import type { Trouble } from "./trouble.ts";

export const troubles: readonly Trouble[] = [
  fullDisk,
  bootWithFullDisk,
  unseenFullDisk,
  readOnlyDisk,
  bootWithReadOnlyDisk,
  stalledDisk,
  powerCut,
  // Before "clock ahead", after which the certificates of a control host last for years.
  offForAMonth,
  clockAhead,
  clockBehind,
  pause,
  pausedNats,
  hungJetStream,
  partition,
  closedPort,
  largePacketsLost,
  blockedUdp,
];
