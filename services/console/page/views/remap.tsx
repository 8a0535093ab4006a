/** One remap: live while it is open, and as a report when it has ended. */

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { startMsOf } from "../../../../src/core/api/report.ts";
import { isEnded, type RemapEvent } from "../../model/curve.ts";
import { hasFlipped } from "../../model/fleet.ts";
import type { RemapRow } from "../../model/tables.ts";
import { RemapActions } from "../dialogs/orders.tsx";
import { Advice } from "../parts/command.tsx";
import { Card, Empty, FaultNotice, Heading, Loading, Notice, sentence, Warnings } from "../parts/layout.tsx";
import { AddressLink, PhaseBadge, RemapTags, SourceToTarget } from "../parts/names.tsx";
import { Relative } from "../parts/time.tsx";
import { Busy } from "../remap/busy.tsx";
import { Chart } from "../remap/chart.tsx";
import { Diagram } from "../remap/diagram.tsx";
import { Phases } from "../remap/phases.tsx";
import { Figures, Verdict, Waits } from "../remap/report.tsx";
import { Checks, Sides } from "../remap/steering.tsx";
import { follow } from "../server.ts";

export function RemapView({ name: id }: { readonly name: string }): JSX.Element {
  const [event, setEvent] = useState<RemapEvent>();
  useEffect(() => {
    const end = new AbortController();
    void follow<RemapEvent>(`/api/remaps/${id}`, { onEvent: (next) => setEvent(next) }, end.signal);
    return () => end.abort();
  }, [id]);
  if (event === undefined) return <Loading what="the remap" />;
  if ("fault" in event)
    return (
      <>
        <Heading title={`Remap ${id}`} />
        <FaultNotice fault={event.fault} />
        <Empty>
          The <a href="/remaps">history</a> lists the remaps.
        </Empty>
      </>
    );
  const { remap, curve, owners } = event;
  return (
    <>
      <Heading
        title={`${remap.failover === undefined ? "Remap" : "Failover"} of ${remap.address}`}
        badges={
          <span role="status">
            <PhaseBadge remap={remap} /> <RemapTags remap={remap} />
          </span>
        }
        about={<About remap={remap} />}
      >
        <RemapActions remap={remap} />
      </Heading>
      {isEnded(remap) ? <Verdict remap={remap} /> : <Notices remap={remap} />}
      {remap.error && <FaultNotice fault={remap.error} />}
      {!isEnded(remap) && (
        <Card title="Where the packets go">
          <Diagram remap={remap} owners={owners} />
        </Card>
      )}
      <Card title="Connections over time">
        <Phases remap={remap} />
        <Chart remap={remap} curve={curve} />
      </Card>
      {!isEnded(remap) && (
        <div class="pair">
          <Waits remap={remap} />
          <Busy of={remap} remaining={hasFlipped(remap) && !remap.flowsUnknown ? remap.flows.remaining : undefined} />
        </div>
      )}
      <Checks remap={remap} />
      <Sides remap={remap} />
      <Card title={isEnded(remap) ? "Report" : "Figures"}>
        <Figures remap={remap} />
      </Card>
    </>
  );
}

function About({ remap }: { readonly remap: RemapRow }): JSX.Element {
  return (
    <>
      <AddressLink address={remap.address} /> {remap.policy.ports?.join(",")} from <SourceToTarget remap={remap} />,
      started <Relative atMs={startMsOf(remap) ?? 0} /> by {remap.requestedBy}
    </>
  );
}

function Notices({ remap }: { readonly remap: RemapRow }): JSX.Element {
  return (
    <>
      {remap.stall && (
        <Notice tone="bad">
          <strong>The old connections don't work.</strong> <Advice text={sentence(remap.stall.message)} />
        </Notice>
      )}
      {remap.failover && (
        <Notice tone="warn">
          <strong>Failover:</strong> {remap.failover}.
        </Notice>
      )}
      <Warnings of={remap.warnings} />
      {remap.remarks?.map((remark) => (
        <Notice key={remark} tone="warn">
          <Advice text={sentence(remark)} />
        </Notice>
      ))}
    </>
  );
}
