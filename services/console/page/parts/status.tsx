/** What `baton status` says. */

import type { JSX } from "preact";
import type { Severity } from "../../../../src/core/status/findings.ts";
import type { Health } from "../../../../src/core/status/judge.ts";
import { startingNotes } from "../../../../src/core/status/starting.ts";
import { useCluster } from "../cluster.ts";
import { Advice } from "./command.tsx";
import { Badge, Notice, type Tone } from "./layout.tsx";

const healthTones: Readonly<Record<Health, Tone>> = { healthy: "good", degraded: "warn", failing: "bad" };
const severityTones: Readonly<Record<Severity, Tone>> = { failure: "bad", warning: "warn", note: "plain" };

export function HealthBadge(): JSX.Element | null {
  const { notes, stream, isLive } = useCluster();
  if (!notes.status || stream !== "open") return null;
  if (notes.status.health === "healthy" && !isLive) return null;
  if (notes.status.starting) return <Badge tone="busy">starting</Badge>;
  return <Badge tone={healthTones[notes.status.health]}>{notes.status.health}</Badge>;
}

/** Notes say that nothing is wrong, so only the view of the cluster shows them. */
export function Findings({ withNotes = false }: { readonly withNotes?: boolean }): JSX.Element {
  const { status } = useCluster().notes;
  const chosen = status?.findings.filter(({ severity }) => withNotes || severity !== "note") ?? [];
  const findings = status?.starting ? startingNotes(chosen) : chosen;
  return (
    <>
      {findings.map(({ id, severity, text, next }, index) => (
        <Notice key={`${id} ${index}`} tone={severityTones[severity]}>
          <strong>{severity}:</strong> <Advice text={text} />
          {next && (
            <p>
              Next: <Advice text={next} />
            </p>
          )}
        </Notice>
      ))}
    </>
  );
}
