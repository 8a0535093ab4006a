/** The dialogs that move one address, and all addresses of an instance away or back. They show the preview first. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { formatCount } from "../../../../src/core/api/units.ts";
import type { FleetInstance } from "../../model/fleet.ts";
import { useCall, useCluster } from "../cluster.ts";
import { go } from "../location.ts";
import { Advice, Command } from "../parts/command.tsx";
import { Answered, Facts, FaultNotice, Notice, type Parent, sentence, Warnings } from "../parts/layout.tsx";
import { stateLooks } from "../parts/names.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { type Answer, ask, type InputOf, type OutputOf } from "../server.ts";
import { Dialog, Field, useIdempotencyKey } from "./dialog.tsx";
import { breaksConnections, Effect, usePolicyFields } from "./policy-fields.tsx";

export const previewEveryMs = 5_000;

/** The other instances as they were when the dialog opened, the best target first. */
function useTargets(source: string): readonly (readonly [string, string])[] {
  const { fleet } = useCluster();
  const cost = ({ states, holdings }: FleetInstance): number =>
    states.every((state) => ["free", "needed", "serving"].includes(state)) ? holdings.length : Number.MAX_SAFE_INTEGER;
  const [targets] = useState(() =>
    fleet
      .filter(({ row }) => row.name !== source)
      .sort((a, b) => cost(a) - cost(b))
      .map(
        ({ row, states }) =>
          [
            row.name,
            `${row.name} (${states.map((state) => stateLooks[state].name.toLowerCase()).join(", ")})`,
          ] as const,
      ),
  );
  return targets;
}

export function MoveDialog({
  addresses,
  source,
}: {
  readonly addresses: readonly string[];
  readonly source: string;
}): JSX.Element {
  const targets = useTargets(source);
  const [address, setAddress] = useState(addresses[0] ?? "");
  const [target, setTarget] = useState(targets[0]?.[0] ?? "");
  const [policyFields, options] = usePolicyFields();
  const request = { address, target, options };
  const idempotencyKey = useIdempotencyKey(request);
  const { answer, isCurrent } = useCall("preview", target === "" ? undefined : request, previewEveryMs);
  return (
    <Dialog
      title={`Move ${address}`}
      command={["remap", address, "--to", target, ...options]}
      confirm="Move"
      isDanger={answer?.value !== undefined && breaksConnections(answer.value.policy)}
      isReady={isCurrent && answer?.value?.refusals.length === 0}
      run={() => ask("move", { ...request, idempotencyKey })}
      onDone={({ id }) => go(`/remaps/${id}`)}
    >
      <div class="fields">
        {addresses.length > 1 && (
          <Field label="Address" value={address} choices={addresses.map((one) => [one, one])} onChange={setAddress} />
        )}
        <Field label="New host" value={target} choices={targets} onChange={setTarget} />
      </div>
      {policyFields}
      <section aria-label="Preview" aria-live="polite">
        {target === "" ? (
          <Notice tone="warn">
            There is no other instance. Add one: <Command text="baton nodes add NAME" />
          </Notice>
        ) : (
          <Answered answer={answer} what="the preview">
            {(preview) => <Preview preview={preview} />}
          </Answered>
        )}
      </section>
    </Dialog>
  );
}

function Preview({ preview }: { readonly preview: OutputOf<"preview"> }): JSX.Element {
  const { refusals, remarks = [], channel, oldestAgeMs, untrackedPorts, policy, source, flows } = preview;
  const facts = {
    "Private address": preview.targetPrivate,
    Channel: channel && `${channel.kind}, up to ${formatCount(channel.mtu)} bytes`,
    "Connections not counted": untrackedPorts?.join(", "),
  };
  return (
    <>
      {refusals.map(({ code, message }) => (
        <FaultNotice key={message} fault={{ message: `refused (${code}): ${message}` }} />
      ))}
      {remarks.map((remark) => (
        <Notice key={remark} tone="warn">
          <Advice text={sentence(remark)} />
        </Notice>
      ))}
      <Warnings of={preview.warnings} />
      {preview.companions && (
        <Notice tone="plain">
          Its group moves in the same way: {preview.companions.join(", ")}. The figures below leave those addresses out.
        </Notice>
      )}
      {refusals.length === 0 && (
        <Effect policy={policy} source={source} open={preview.flowsUnknown ? undefined : flows} />
      )}
      <div aria-live="off">
        <Facts of={{ ...facts, "Oldest connection": oldestAgeMs !== undefined && formatDuration(oldestAgeMs) }} />
      </div>
    </>
  );
}

export function EvacuateDialog({ source }: { readonly source: string }): JSX.Element {
  const targets = useTargets(source);
  const [target, setTarget] = useState("");
  return (
    <PlanDialog source={source} to={target === "" ? [] : [target]} undo={false}>
      <Field
        label="New host"
        value={target}
        choices={[["", "spread over the other instances"], ...targets]}
        onChange={setTarget}
      />
    </PlanDialog>
  );
}

export function UndoDialog({ source }: { readonly source: string }): JSX.Element {
  return <PlanDialog source={source} to={[]} undo={true} />;
}

function PlanDialog({ source, to, undo, children }: Parent & Omit<InputOf<"plan">, "options">): JSX.Element {
  const [policyFields, options] = usePolicyFields();
  const request = { source, to, undo, options };
  const idempotencyKey = useIdempotencyKey(request);
  const { answer, isCurrent } = useCall("plan", request, previewEveryMs);
  const confirmed = answer?.value?.moves ?? [];
  return (
    <Dialog
      title={undo ? `Undo the evacuation of ${source}` : `Evacuate ${source}`}
      command={["evacuate", source, ...to.flatMap((name) => ["--to", name]), ...(undo ? ["--undo"] : []), ...options]}
      confirm={undo ? "Bring the addresses back" : "Evacuate"}
      isDanger={answer?.value !== undefined && breaksConnections(answer.value.policy)}
      isReady={isCurrent && confirmed.length > 0}
      run={() => ask("evacuate", { ...request, confirmed, idempotencyKey })}
    >
      {children}
      {policyFields}
      <PlanSection answer={answer} />
    </Dialog>
  );
}

export function PlanSection({ answer }: { readonly answer: Answer<OutputOf<"plan">> | undefined }): JSX.Element {
  return (
    <section aria-label="Preview">
      <Answered answer={answer} what="the plan">
        {(plan) => <PlanPreview plan={plan} />}
      </Answered>
    </section>
  );
}

function PlanPreview({ plan }: { readonly plan: OutputOf<"plan"> }): JSX.Element {
  const { source, undo, moves, policy, emptied, warnings, untested, previewed, flows } = plan;
  const { connections } = useCluster().tables;
  const open = moves
    .flatMap(({ address }) => Object.values(connections.get(address) ?? {}))
    .reduce((sum, count) => sum + count, 0);
  return (
    <>
      <Warnings of={warnings} />
      {previewed < moves.length && <p class="dim">Only the first {previewed} addresses were examined for warnings.</p>}
      {emptied
        .filter((name) => moves.some((move) => move.target === name))
        .map((name) => (
          <Notice key={name} tone="warn">
            Earlier remaps have emptied {name}, and it gets addresses again.
          </Notice>
        ))}
      {moves.length > 0 && (
        <Effect
          policy={policy}
          source={undo ? undefined : source}
          open={flows !== undefined && previewed < moves.length ? Math.max(open, flows) : flows}
        />
      )}
      <Table
        columns={moveColumns}
        rows={moves}
        keyOf={({ address }) => address}
        rowsPerPage={5}
        empty="No address is left to move."
      />
      {untested.length > 0 && <p class="dim">{untested.join(" ")}</p>}
    </>
  );
}

const moveColumns: readonly Column<OutputOf<"plan">["moves"][number]>[] = [
  { name: "Address", cell: ({ address }) => <span class="mono">{address}</span> },
  { name: "Goes to", cell: ({ target }) => target },
];
