/** A remap in words and figures: what it waits for, and how it has ended. */

import type { JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { firstClientText, startMsOf, switchMsOf } from "../../../../src/core/api/report.ts";
import { counted, formatBytes, formatCount } from "../../../../src/core/api/units.ts";
import { endMsOf, isEnded } from "../../model/curve.ts";
import { endedFacts } from "../../model/ended-facts.ts";
import { hasFlipped } from "../../model/fleet.ts";
import { deadlineAtMs } from "../../model/outlook.ts";
import type { RemapRow } from "../../model/tables.ts";
import { verdictOf } from "../../model/verdict.ts";
import { useCluster } from "../cluster.ts";
import { Advice } from "../parts/command.tsx";
import { Card, Facts, Notice, sentence } from "../parts/layout.tsx";
import { DrainEnd } from "../parts/remap-table.tsx";
import { Absolute, Relative, roughly } from "../parts/time.tsx";

interface Props {
  readonly remap: RemapRow;
}

const waitsShownMax = 5;

/** One notice: the result sets its colour, and the causes follow as plain text. */
export function Verdict({ remap }: Props): JSX.Element {
  const { remaps } = useCluster().tables;
  const later = [...remaps.values()].find(
    ({ address, generation }) => address === remap.address && generation > remap.generation,
  );
  const [tone, text] = verdictOf(remap);
  const { failover, remarks = [], warnings = [] } = remap;
  const details = [...(failover === undefined ? [] : [`Failover: ${failover}`]), ...remarks, ...warnings];
  return (
    <Notice tone={tone}>
      <strong>{text}</strong>{" "}
      {later && <a href={`/remaps/${later.id}`}>A later remap has the new host {later.target}.</a>}
      {details.map((detail) => (
        <p key={detail}>
          <Advice text={sentence(detail)} />
        </p>
      ))}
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
            It waits for <strong>{node}</strong> <Advice text={what} />.{" "}
            <span class="dim">For {roughly(nowMs - sinceMs)}.</span>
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
  const { flows, followed, channel, takenOverAtMs, longestSilenceMs, offline } = remap;
  const switchMs = switchMsOf(remap);
  const startMs = startMsOf(remap) ?? 0;
  const endMs = endMsOf(remap);
  const ofSource = (count: number): string => (remap.flowsUnknown ? "unknown" : formatCount(count));
  const ofDrain = {
    "Open at the switch": ofSource(flows.atSwitch),
    [`Old, open at ${remap.source}`]: !isEnded(remap) && ofSource(flows.remaining),
    [`Stayed at ${remap.source}`]: remap.returned !== undefined && ofSource(flows.remaining),
    ...(remap.flowsUnknown ? { Ended: "unknown" } : endedFacts(flows)),
    Superseded: flows.superseded > 0 && formatCount(flows.superseded),
    Cut: formatCount(flows.cut),
    Lost: ofSource(flows.lost),
    [`New, accepted by ${remap.target}`]: formatCount(flows.newAtTarget),
    "First client": firstClientText(remap),
    "Not served at": remap.clients?.unserved?.join(", "),
    Forwarded: `${formatBytes(followed.bytes)} in ${counted(followed.packets, "packet")}`,
  };
  const facts = {
    Switch: switchMs !== undefined && formatDuration(switchMs),
    "Longest silence": longestSilenceMs !== undefined && formatDuration(longestSilenceMs),
    Channel: channel && `${channel.kind}, up to ${formatCount(channel.mtu)} bytes`,
    "Old host taken offline": offline && `${offline.outcome}: ${offline.message}`,
    Group: remap.companions?.map((id, index) => (
      <p key={id}>
        <a href={`/remaps/${id}`}>{remaps.get(id)?.address ?? `other remap ${index + 1}`}</a>
      </p>
    )),
    [takenOverAtMs === undefined ? "Started" : "Taken over"]: <Absolute atMs={startMs} />,
    "Adopted by a leader": takenOverAtMs !== undefined && <Absolute atMs={remap.phaseAtMs.preparing ?? 0} />,
    Duration: endMs !== undefined && formatDuration(endMs - startMs),
    Id: <span class="mono">{remap.id}</span>,
  };
  return <Facts of={{ ...(hasFlipped(remap) && ofDrain), ...facts }} />;
}
