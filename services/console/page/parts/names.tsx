/** Links and badges for instances, addresses and remaps. */

import type { JSX } from "preact";
import type { RemapPhase } from "../../../../src/core/api/remap.ts";
import { endWord } from "../../../../src/core/api/report.ts";
import { isEnded } from "../../model/curve.ts";
import type { FleetInstance, InstanceState } from "../../model/fleet.ts";
import type { MoveRow, RemapRow } from "../../model/tables.ts";
import { verdictOf } from "../../model/verdict.ts";
import { Badge, type Tone } from "./layout.tsx";

export const stateLooks: Readonly<Record<InstanceState, { readonly name: string; readonly tone: Tone }>> = {
  serving: { name: "Serving", tone: "busy" },
  draining: { name: "Draining", tone: "warn" },
  needed: { name: "Needed", tone: "warn" },
  free: { name: "Free", tone: "good" },
  cordoned: { name: "Cordoned", tone: "plain" },
  busy: { name: "Busy", tone: "warn" },
  idle: { name: "Idle", tone: "plain" },
  trouble: { name: "In trouble", tone: "bad" },
};

const phaseTones: Readonly<Record<RemapPhase, Tone>> = {
  preparing: "busy",
  arming: "busy",
  switching: "busy",
  draining: "warn",
  finalizing: "busy",
  completed: "good",
  aborting: "bad",
  aborted: "bad",
};

export function InstanceLink({ name }: { readonly name: string | undefined }): JSX.Element {
  if (name === undefined) return <span class="dim">an unknown host</span>;
  return (
    <a class="name" href={`/instances/${name}`}>
      {name}
    </a>
  );
}

export function InstanceLinks({
  names,
  none,
}: {
  readonly names: readonly string[];
  readonly none: string;
}): JSX.Element {
  if (names.length === 0) return <span class="dim">{none}</span>;
  return (
    <span class="list">
      {names.map((name) => (
        <InstanceLink key={name} name={name} />
      ))}
    </span>
  );
}

export function AddressLink({ address }: { readonly address: string }): JSX.Element {
  return (
    <a class="mono" href={`/addresses/${address}`}>
      {address}
    </a>
  );
}

export function SourceToTarget({ remap }: { readonly remap: Pick<MoveRow, "source" | "target"> }): JSX.Element {
  return (
    <>
      <InstanceLink name={remap.source} /> <span class="dim">to</span> <InstanceLink name={remap.target} />
    </>
  );
}

export function StateBadges({ instance }: { readonly instance: FleetInstance }): JSX.Element {
  return (
    <span class="badges">
      {instance.states.map((state) => (
        <Badge key={state} tone={stateLooks[state].tone}>
          {stateLooks[state].name.toLowerCase()}
        </Badge>
      ))}
    </span>
  );
}

export function PhaseBadge({ remap }: { readonly remap: RemapRow }): JSX.Element {
  const { phase, stall } = remap;
  const word = endWord(remap);
  if (stall !== undefined) return <Badge tone="bad">stalled</Badge>;
  if (word === undefined)
    return <Badge tone={phase === "completed" ? verdictOf(remap)[0] : phaseTones[phase]}>{phase}</Badge>;
  return <Badge tone={word === "cut" || word === "returned" ? "warn" : "bad"}>{word.replace("-", " ")}</Badge>;
}

export function RemapTags({ remap }: { readonly remap: RemapRow }): JSX.Element {
  const { failover, policy, warnings = [] } = remap;
  return (
    <>
      {failover !== undefined && <Badge tone="plain">failover</Badge>}
      {!isEnded(remap) && (policy.sharePercent ?? 100) < 100 && (
        <Badge tone="plain">share {policy.sharePercent} %</Badge>
      )}
      {!isEnded(remap) && warnings.length > 0 && <Badge tone="bad">warning</Badge>}
    </>
  );
}
