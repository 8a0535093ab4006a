/** Shows what the drain of floating addresses waits for: as part of its story, or as a JSON object for each change. */

import { timeText } from "../../../src/core/api/json.ts";
import type { AddressWait } from "../../../src/core/maintenance/drain-story.ts";
import type { Busy, Progress } from "../../../src/floating/drain/progress.ts";
import type { Story } from "../drain/story.ts";
import { busyRows } from "../render/drain.ts";
import { progressBar, timeLeftLine } from "../render/live.ts";
import { labelled } from "../render/remap.ts";
import type { Shell } from "../shell.ts";
import type { DrainOptions } from "./drain-options.ts";
import type { FloatingOptions } from "./host-config.ts";

/** @param leftMs time until the deadline */
export type ShowProgress = (progress: Progress, leftMs: number) => void;

export function progressPrinter(shell: Shell, story: Story, options: DrainOptions & FloatingOptions): ShowProgress {
  if (options.json) return jsonPrinter(shell);
  return ({ busy, draining, groups, estimate, most, remaining }, leftMs) => {
    const all = draining.size + busy.filter(({ holdsHere }) => holdsHere).length;
    const counts = { all, moved: draining.size, drained: all - busy.length, failed: 0 };
    const rows = busyRows({ busy: groups, ...(estimate && { estimate }) }, shell.clock.nowMs());
    const deadline = Number.isFinite(leftMs) ? timeLeftLine(leftMs, options.onDeadline ?? "fail") : [];
    story.wait(
      { counts, waits: busy.map(waitOf) },
      {
        details: rows.map((row) => labelled(...row)),
        live: [...progressBar({ atSwitch: most, remaining }), ...deadline],
      },
    );
  };
}

function waitOf({ address, holdsHere, tcp, udp, stillAddressed }: Busy): AddressWait {
  const wait = { address, connections: tcp, udpFlows: udp };
  if (holdsHere) return { ...wait, awaited: "this host to give up the address" };
  return stillAddressed ? { ...wait, awaited: "a neighbour to stop sending to this host" } : wait;
}

function jsonPrinter({ terminal }: Shell): ShowProgress {
  let last = "";
  return ({ busy, groups, estimate }) => {
    const before = last;
    last = JSON.stringify(busy);
    if (last === before) return;
    terminal.json({
      free: false,
      busy,
      ports: groups.ports.map((group) => ({ ...group })),
      networks: groups.networks.map((group) => ({ ...group })),
      ...(estimate?.endsAtMs !== undefined && { endsAt: timeText(estimate.endsAtMs) }),
    });
  };
}
