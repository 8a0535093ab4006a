/** What all dialogs share: the button that opens one, the equal command line, and the call that confirming makes. */

import { type ComponentChildren, createContext, type JSX } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { commandLine } from "../../model/command-line.ts";
import type { Fault } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Command } from "../parts/command.tsx";
import { FaultNotice, type Parent } from "../parts/layout.tsx";
import type { Answer } from "../server.ts";

type Render = () => JSX.Element;

const ShowDialog = createContext<(dialog: Render | undefined) => void>(() => undefined);

/** Holds the open dialog, so that it stays when a change of the cluster removes its button. */
export function DialogHost({ children }: Parent): JSX.Element {
  const [open, setOpen] = useState<{ readonly dialog: Render | undefined }>();
  return (
    <ShowDialog.Provider value={(dialog) => setOpen({ dialog })}>
      {children}
      {open?.dialog?.()}
    </ShowDialog.Provider>
  );
}

interface ActionProps {
  readonly label: string;
  /** Completes the label for a screen reader. */
  readonly of?: string;
  readonly kind?: "primary" | "danger";
  readonly dialog: Render;
}

/** A button that opens a dialog. Only a person who may act sees it. */
export function Action({ label, of, kind, dialog }: ActionProps): JSX.Element | null {
  const show = useContext(ShowDialog);
  const { mayAct, isLive } = useCluster();
  if (!mayAct) return null;
  return (
    <button
      type="button"
      class={kind}
      aria-haspopup="dialog"
      aria-label={of && `${label} ${of}`}
      disabled={!isLive}
      onClick={() => show(dialog)}
    >
      {label}
    </button>
  );
}

interface DialogProps<T> extends Parent {
  readonly title: string;
  /** The words after `baton`. */
  readonly command: readonly string[];
  readonly confirm: string;
  /** Confirming breaks connections. */
  readonly isDanger?: boolean;
  readonly isReady?: boolean;
  run(): Promise<Answer<T>>;
  onDone?(value: T): void;
  /** What the person must read afterwards. Without it the dialog closes. */
  result?(value: T): ComponentChildren;
}

export function Dialog<T>(props: DialogProps<T>): JSX.Element {
  const { isReady = true, isDanger = false } = props;
  const show = useContext(ShowDialog);
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const command = commandLine(props.command);
  const [isRunning, setRunning] = useState(false);
  const [failed, setFailed] = useState<{ readonly command: string; readonly fault: Fault }>();
  const [result, setResult] = useState<ComponentChildren>();
  useLayoutEffect(() => element.current?.showModal(), []);
  useLayoutEffect(() => {
    if (result) element.current?.querySelector("button")?.focus();
  }, [result]);
  const submit = async (): Promise<void> => {
    if (!isReady || isRunning) return;
    setRunning(true);
    const answer = await props.run();
    setRunning(false);
    if (answer.fault !== undefined) return setFailed({ command, fault: answer.fault });
    const shown = props.result?.(answer.value);
    if (shown) setResult(shown);
    else element.current?.close();
    props.onDone?.(answer.value);
  };
  return (
    <dialog ref={element} aria-labelledby={titleId} onClose={() => show(undefined)}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void submit();
        }}
      >
        <h2 id={titleId}>{props.title}</h2>
        {result ? (
          <section role="status">{result}</section>
        ) : (
          <>
            {props.children}
            {failed?.command === command && <FaultNotice fault={failed.fault} />}
            <CommandBlock label="The same on the command line" text={command} />
          </>
        )}
        <div class="buttons">
          <button type="button" onClick={() => element.current?.close()}>
            {result ? "Close" : "Cancel"}
          </button>
          {!result && (
            <button
              type="submit"
              class={isDanger ? "danger solid" : "primary"}
              disabled={!isReady}
              aria-busy={isRunning}
            >
              {props.confirm}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

export function CommandBlock({ label, text }: { readonly label: string; readonly text: string }): JSX.Element {
  return (
    <div class="command">
      <small class="dim">{label}</small>
      <Command text={text} />
    </div>
  );
}

interface FieldProps {
  readonly label: string;
  readonly value: string;
  /** An example for a text. */
  readonly hint?: string;
  /** Makes it a list to choose from. */
  readonly choices?: readonly (readonly [value: string, text: string])[];
  onChange(value: string): void;
}

export function Field({ label, value, hint, choices, onChange }: FieldProps): JSX.Element {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {choices === undefined ? (
        <input
          id={id}
          type="text"
          value={value}
          placeholder={hint}
          spellcheck={false}
          autocomplete="off"
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      ) : (
        <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
          {choices.map(([choice, text]) => (
            <option key={choice} value={choice}>
              {text}
            </option>
          ))}
        </select>
      )}
    </div>
  );
}

/** Returns the values of some fields, and a function that gives each {@link Field} its own. */
export function useFields<Name extends string>(
  first: Readonly<Record<Name, string>>,
): readonly [Readonly<Record<Name, string>>, (name: Name) => Pick<FieldProps, "value" | "onChange">] {
  const [values, setValues] = useState(first);
  return [
    values,
    (name) => ({ value: values[name], onChange: (value) => setValues((all) => ({ ...all, [name]: value })) }),
  ];
}

/** The same for all attempts with one request, so that a repetition after a lost answer starts nothing twice. */
export function useIdempotencyKey(request: unknown): string {
  const text = JSON.stringify(request);
  const last = useRef({ text: "", key: "" });
  if (last.current.text !== text) last.current = { text, key: crypto.getRandomValues(new Uint32Array(4)).join("-") };
  return last.current.key;
}
