/** A remap in words and figures: what it waits for, and how it has ended. */
import type { JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import type { RemapOutcome } from "../../../../src/core/api/remap.ts";
import { counted, formatBytes, formatCount } from "../../../../src/core/api/units.ts";
import { endMsOf, isEnded } from "../../model/curve.ts";
import { hasFlipped } from "../../model/fleet.ts";
import { deadlineAtMs } from "../../model/outlook.ts";
import type { RemapRow } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Card, Facts, Notice, type Tone } from "../parts/layout.tsx";
import { DrainEnd } from "../parts/remap-table.tsx";
import { Absolute, Relative, roughly } from "../parts/time.tsx";

interface Props {
  readonly remap: RemapRow;
}

const waitsShownMax = 5;

const verdicts: Readonly<Record<RemapOutcome, (remap: RemapRow) => readonly [Tone, string]>> = {
  completed: ({ source, target, policy }) =>
    policy.follow
      ? ["good", `The address has moved to ${target}, and ${source} has finished its connections.`]
      : ["warn", `The address has moved to ${target} at once, without its connections.`],
  cut: ({ target, flows }) => [
    "warn",
    `The address has moved to ${target}. The cut has reset ${counted(flows.cut, "connection")}.`,
  ],
  "source-lost": ({ source, flows }) => [
    "bad",
    `${source} failed during the drain, with ${counted(flows.lost, "open connection")}.`,
  ],
  "target-lost": ({ target }) => ["bad", `${target} failed during the remap.`],
  aborted: ({ source }) => ["plain", `The remap was aborted, and the address has stayed at ${source}.`],
};

export function Verdict({ remap }: Props): JSX.Element {
  const { remaps } = useCluster().tables;
  const later = [...remaps.values()].find(
    ({ address, generation }) => address === remap.address && generation > remap.generation,
  );
  const [tone, text] = verdicts[remap.outcome ?? "completed"](remap);
  return (
    <Notice tone={tone}>
      <strong>{text}</strong>{" "}
      {later && <a href={`/remaps/${later.id}`}>A later remap has the target {later.target}.</a>}
    </Notice>
  );
}

export function Waits({ remap }: Props): JSX.Element {
  const { nowMs } = useCluster();
  const deadlineMs = deadlineAtMs(remap);
  const hidden = remap.waitingFor.length - waitsShownMax;
  const facts = {
    End: remap.phase === "draining" && <DrainEnd remaps={[remap]} />,
    Deadline:
      hasFlipped(remap) &&
      (deadlineMs === undefined ? (
        "none"
      ) : (
        <>
          <Relative atMs={deadlineMs} />, then {remap.policy.onDeadline}
        </>
      )),
  };
  return (
    <Card title="What it waits for">
      <ul class="waits">
        {remap.waitingFor.slice(0, waitsShownMax).map(({ node, what, sinceMs }) => (
          <li key={`${node} ${what}`}>
            It waits for <strong>{node}</strong> {what}. <span class="dim">For {roughly(nowMs - sinceMs)}.</span>
          </li>
        ))}
        {hidden > 0 && <li class="dim">And for {formatCount(hidden)} more.</li>}
        {remap.waitingFor.length === 0 && <li class="dim">Nothing at the moment.</li>}
      </ul>
      <Facts of={facts} />
    </Card>
  );
}

export function Figures({ remap }: Props): JSX.Element {
  const { remaps } = useCluster().tables;
  const { flows, followed, channel, switchMs, longestSilenceMs, offline } = remap;
  const [startMs = 0, endMs] = [remap.phaseAtMs.preparing, endMsOf(remap)];
  const ofDrain = {
    "Open at the switch": formatCount(flows.atSwitch),
    "Still open": !isEnded(remap) && formatCount(flows.remaining),
    "Ended by themselves": formatCount(flows.closed),
    Superseded: flows.superseded > 0 && formatCount(flows.superseded),
    Cut: formatCount(flows.cut),
    Lost: formatCount(flows.lost),
    [`New at ${remap.target}`]: formatCount(flows.newAtTarget),
    Forwarded: `${formatBytes(followed.bytes)} in ${counted(followed.packets, "packet")}`,
  };
  const facts = {
    Switch: switchMs !== undefined && formatDuration(switchMs),
    "Longest silence": longestSilenceMs !== undefined && formatDuration(longestSilenceMs),
    Channel: channel && `${channel.kind}, up to ${formatCount(channel.mtu)} bytes`,
    "Source taken offline": offline && `${offline.outcome}: ${offline.message}`,
    Group: remap.companions?.map((id, index) => (
      <p key={id}>
        <a href={`/remaps/${id}`}>{remaps.get(id)?.address ?? `other remap ${index + 1}`}</a>
      </p>
    )),
    Started: <Absolute atMs={startMs} />,
    Duration: endMs !== undefined && formatDuration(endMs - startMs),
    Id: <span class="mono">{remap.id}</span>,
  };
  return <Facts of={{ ...(hasFlipped(remap) && ofDrain), ...facts }} />;
}
