/** The orders for a remap that is under way: one entry of {@link orders} for each, with its dialog. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { counted } from "../../../../src/core/api/units.ts";
import { optionWords } from "../../model/command-line.ts";
import { isEnded } from "../../model/curve.ts";
import { hasFlipped } from "../../model/fleet.ts";
import { deadlineAtMs } from "../../model/outlook.ts";
import type { EvacuationRow, RemapRow } from "../../model/tables.ts";
import { useCall, useCluster } from "../cluster.ts";
import { go } from "../location.ts";
import { Notice } from "../parts/layout.tsx";
import { ask } from "../server.ts";
import { Action, Dialog, Field } from "./dialog.tsx";

interface Props {
  readonly remap: RemapRow;
}

interface Order {
  readonly label: string;
  readonly kind?: "danger";
  isPossible(remap: RemapRow, nowMs: number): boolean;
  readonly Ask: (props: Props) => JSX.Element;
}

const ownersEveryMs = 2_000;

const isDraining = ({ phase }: RemapRow): boolean => phase === "draining";

const orders: readonly Order[] = [
  { label: "Change share", isPossible: (remap) => isDraining(remap) && remap.policy.follow, Ask: ShareDialog },
  { label: "Set deadline", isPossible: isDraining, Ask: DeadlineDialog },
  {
    label: "Abort",
    isPossible: (remap) => !isEnded(remap) && !["aborting", "finalizing"].includes(remap.phase),
    Ask: AbortDialog,
  },
  {
    label: "Release",
    kind: "danger",
    isPossible: (remap, nowMs) =>
      isDraining(remap) && remap.policy.onDeadline === "keep" && (deadlineAtMs(remap) ?? Infinity) <= nowMs,
    Ask: ({ remap }) => <ResetDialog remap={remap} order="release" />,
  },
  {
    label: "Cut",
    kind: "danger",
    isPossible: isDraining,
    Ask: ({ remap }) => <ResetDialog remap={remap} order="cut" />,
  },
];

export function RemapActions({ remap }: Props): JSX.Element {
  const { nowMs } = useCluster();
  return (
    <>
      {orders
        .filter(({ isPossible }) => isPossible(remap, nowMs))
        .map(({ label, kind, Ask }) => (
          <Action
            key={label}
            label={label}
            {...(kind && { kind })}
            dialog={() => <Current remap={remap} Ask={Ask} />}
          />
        ))}
    </>
  );
}

/** Keeps the figures of an open dialog current. */
function Current({ remap, Ask }: Props & Pick<Order, "Ask">): JSX.Element {
  return <Ask remap={useCluster().tables.remaps.get(remap.id) ?? remap} />;
}

function AbortDialog({ remap }: Props): JSX.Element {
  const { id, address, source, target } = remap;
  const owners = useCall("owners", { address }, ownersEveryMs).answer?.value;
  const [way, setWay] = useState("keep");
  const cut = way === "cut";
  return (
    <Dialog
      title={`Abort the remap of ${address}?`}
      command={["remaps", "abort", id, ...(cut ? ["--cut"] : [])]}
      confirm="Abort the remap"
      isDanger={cut}
      run={() => ask("abort", { id, cut })}
      onDone={(answer) => answer.id !== id && go(`/remaps/${answer.id}`)}
    >
      <p>
        {hasFlipped(remap)
          ? `A new remap moves the address back to ${source}.`
          : `The address stays at ${source}, and baton undoes what it has prepared.`}{" "}
      </p>
      {hasFlipped(remap) && (
        <Field
          label={`Connections that ${target} has accepted`}
          value={way}
          choices={[
            ["keep", "stay there until they end"],
            ["cut", "are reset"],
          ]}
          onChange={setWay}
        />
      )}
      {cut && (
        <Notice tone="bad">
          <strong>
            This breaks {owners === undefined ? "all connections" : counted(owners[target] ?? 0, "connection")} at{" "}
            {target}.
          </strong>
        </Notice>
      )}
    </Dialog>
  );
}

function ResetDialog({ remap, order }: Props & { readonly order: "cut" | "release" }): JSX.Element {
  const { id, address, source, target, flows } = remap;
  const connections = remap.flowsUnknown ? "all old connections" : counted(flows.remaining, "connection");
  return (
    <Dialog
      title={order === "cut" ? `Cut the old connections of ${address}?` : `Release ${source}?`}
      command={["remaps", order, id]}
      confirm={`Reset ${connections}`}
      isDanger={true}
      run={() => ask(order, { id })}
    >
      <Notice tone="bad">
        <strong>
          This breaks {connections} at {source}.
        </strong>
      </Notice>
      <p>Their clients get a reset, and reach {target} when they connect again.</p>
    </Dialog>
  );
}

function ShareDialog({ remap: { id, policy, source, target } }: Props): JSX.Element {
  const [percent, setPercent] = useState(policy.sharePercent ?? 100);
  const [text, setText] = useState("");
  const ramp = text.trim();
  return (
    <Dialog
      title={`Change the share of ${target}`}
      command={["remaps", "share", id, `${percent}%`, ...optionWords({ "--ramp": ramp })]}
      confirm="Change the share"
      run={() => ask("share", { id, percent, ramp })}
    >
      <label class="field">
        <span>
          New connections:{" "}
          <b>
            {percent} % to {target}
          </b>
          , {100 - percent} % to {source}
        </span>
        <input
          type="range"
          min={0}
          max={100}
          value={percent}
          onInput={(event) => setPercent(event.currentTarget.valueAsNumber)}
        />
      </label>
      <Field label="Get there step by step over" hint="at once, or such as 10m" value={text} onChange={setText} />
      <p>No connection breaks. The drain can end only at 100 %.</p>
    </Dialog>
  );
}

function DeadlineDialog({ remap: { id, policy, flows, flowsUnknown, source } }: Props): JSX.Element {
  const [text, setText] = useState("30m");
  const duration = text.trim() || "none";
  const isCut = policy.onDeadline === "cut" && duration !== "none";
  const effects = {
    wait: "the drain goes on, and is reported as late",
    keep: "the drain goes on until somebody releases it",
  };
  return (
    <Dialog
      title="Set the deadline"
      command={["remaps", "deadline", id, duration]}
      confirm={duration === "none" ? "Remove the deadline" : "Set the deadline"}
      isDanger={isCut}
      run={() => ask("deadline", { id, duration })}
    >
      <Field label="Time from now" hint="empty for no deadline" value={text} onChange={setText} />
      {isCut && (
        <Notice tone="warn">
          <strong>
            This breaks {flowsUnknown ? "connections" : `up to ${counted(flows.remaining, "connection")}`} at {source}:
          </strong>{" "}
          those that are left at the deadline.
        </Notice>
      )}
      {policy.onDeadline !== "cut" && <p>No connection breaks at the deadline: {effects[policy.onDeadline]}.</p>}
    </Dialog>
  );
}

export function StopDialog({ evacuation: { id, source } }: { readonly evacuation: EvacuationRow }): JSX.Element {
  return (
    <Dialog
      title={`Stop the evacuation of ${source}?`}
      command={["evacuations", "stop", id]}
      confirm="Stop the evacuation"
      run={() => ask("stopEvacuation", { id })}
    >
      <p>No further remap starts. Those that have started continue.</p>
    </Dialog>
  );
}
