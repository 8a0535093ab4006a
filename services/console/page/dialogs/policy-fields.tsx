/** The options of a move or an evacuation: one entry of {@link fields} for each that has a field of its own. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { counted } from "../../../../src/core/api/units.ts";
import { optionWords } from "../../model/command-line.ts";
import type { RemapRow } from "../../model/tables.ts";
import { Notice } from "../parts/layout.tsx";
import { Field } from "./dialog.tsx";

const fields = {
  "--share": { label: "Share of new connections", hint: "all, or such as 10%" },
  "--ramp": { label: "Raise the share to 100 % over", hint: "such as 10m" },
  "--check": { label: "Check at the new host", hint: "such as tcp:5432" },
  "--on-failure": {
    label: "If the check fails later",
    choices: [
      ["", "wait"],
      ["return", "move the address back"],
    ],
  },
  "--deadline": { label: "Deadline", hint: "such as 30m" },
  "--on-deadline": {
    label: "At the deadline",
    choices: [
      ["", "go on waiting"],
      ["cut", "reset what is left"],
      ["keep", "wait for a release"],
    ],
  },
} as const;

/** Returns the fields, and their values as options of the command line. */
export function usePolicyFields(): readonly [JSX.Element, readonly string[]] {
  const [values, setValues] = useState<Readonly<Record<string, string>>>({});
  const [further, setFurther] = useState("");
  const element = (
    <details>
      <summary>Options</summary>
      <div class="fields">
        {Object.entries(fields).map(([option, field]) => (
          <Field
            key={option}
            {...field}
            value={values[option] ?? ""}
            onChange={(value) => setValues({ ...values, [option]: value })}
          />
        ))}
      </div>
      <Field
        label="Further options of the command line"
        hint="such as --affinity client"
        value={further}
        onChange={setFurther}
      />
    </details>
  );
  return [element, optionWords(values, further)];
}

export function breaksConnections({ follow, onDeadline, deadlineMs, closeIdleMs }: RemapRow["policy"]): boolean {
  return !follow || closeIdleMs !== undefined || (onDeadline === "cut" && deadlineMs !== undefined);
}

/** Says what a remap with this policy does to the connections that are open now. */
export function Effect(props: {
  readonly policy: RemapRow["policy"];
  /** Undefined: there may be several. */
  readonly source: string | undefined;
  /** Undefined: the count is not complete. */
  readonly open: number | undefined;
}): JSX.Element {
  const { policy, source, open } = props;
  const connections = open === undefined ? "open connections (number unknown)" : counted(open, "open connection");
  if (!policy.follow)
    return (
      <Notice tone="bad">
        <strong>This breaks {connections}.</strong>
      </Notice>
    );
  const which = [policy.closeIdleMs !== undefined && "idle", policy.onDeadline === "cut" && "left at the deadline"];
  if (breaksConnections(policy))
    return (
      <Notice tone="warn">
        <strong>This breaks up to {connections}:</strong> those that are {which.filter(Boolean).join(" or ")}.
      </Notice>
    );
  return (
    <Notice tone="good">
      <strong>
        {source === undefined ? "The present holders keep their" : `${source} keeps its`} {connections}
      </strong>{" "}
      for as long as they last.
    </Notice>
  );
}
