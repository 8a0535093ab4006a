/** Says who the person is, whether the data is current, and how old it is if not. */

import type { JSX } from "preact";
import { useCluster } from "../cluster.ts";
import { Advice } from "./command.tsx";
import { Badge, Notice, sentence } from "./layout.tsx";
import { roughly } from "./time.tsx";

export function LinkState(): JSX.Element {
  const { notes, isLive, mayAct } = useCluster();
  const { session, link } = notes;
  return (
    <div class="who">
      {session?.person && (
        <span>
          {session.person.name} <span class="dim">({session.person.role})</span>
        </span>
      )}
      {session && !mayAct && <Badge tone="plain">read-only</Badge>}
      {!isLive && <Badge tone="bad">not connected</Badge>}
      {isLive && (link === undefined ? <Badge tone="plain">connecting</Badge> : <Badge tone="good">live</Badge>)}
    </div>
  );
}

/** The age is outside the alert, so that a screen reader does not repeat it every second. */
export function LinkBanner(): JSX.Element | null {
  const { notes, isLive, stream, nowMs, wording } = useCluster();
  if (isLive) return null;
  const { confirmedAtMs, fault = "" } = notes.link ?? {};
  return (
    <Notice tone="bad">
      <strong role="alert">{stream === "lost" ? "The connection to baton console is lost." : wording.lost}</strong>{" "}
      {confirmedAtMs !== undefined && `The data is ${roughly(nowMs - confirmedAtMs)} old. `}
      The page keeps trying.
      <p>{stream === "lost" ? "Check that the command still runs." : <Advice text={sentence(fault)} />}</p>
    </Notice>
  );
}
