/** The dialog that does what `baton drain` or `baton resume` does. It shows the plan first. */
import type { JSX } from "preact";
import { optionWords } from "../../model/command-line.ts";
import { useCall } from "../cluster.ts";
import { Notice } from "../parts/layout.tsx";
import { ask } from "../server.ts";
import { Dialog, Field, useFields, useIdempotencyKey } from "./dialog.tsx";
import { PlanSection, previewEveryMs } from "./move.tsx";

export function DrainDialog({ source, resume }: { readonly source: string; readonly resume: boolean }): JSX.Element {
  const [fields, field] = useFields({ cutAfter: "", ignore: "" });
  const request = { source, resume, cutAfter: fields.cutAfter.trim(), ignore: fields.ignore.trim() };
  const { cutAfter, ignore } = request;
  const idempotencyKey = useIdempotencyKey(request);
  const { answer, isCurrent } = useCall("planDrain", request, previewEveryMs);
  const verb = resume ? "Resume" : "Drain";
  const options = optionWords({
    "--deadline": cutAfter,
    "--on-deadline": cutAfter && "cut",
    "--ignore": ignore,
  });
  const notices = answer?.value?.notices.join(" ");
  return (
    <Dialog
      title={`${verb} ${source}`}
      command={[verb.toLowerCase(), source, ...options]}
      confirm={verb}
      isDanger={cutAfter !== ""}
      isReady={isCurrent && answer?.value !== undefined}
      run={() => ask("drain", { ...request, idempotencyKey })}
    >
      <p>
        {resume
          ? `${source} gets back the addresses that it had.`
          : `${source} gives its addresses and shards away, and gets no new ones until you resume it.`}
      </p>
      {notices && <Notice tone="warn">{notices}</Notice>}
      <div class="fields">
        {!resume && <Field label="Reset what is left after" hint="such as 10m" {...field("cutAfter")} />}
        <Field label="Ports and causes to ignore" hint="such as tcp/9100,majority" {...field("ignore")} />
      </div>
      <PlanSection answer={answer} />
    </Dialog>
  );
}
