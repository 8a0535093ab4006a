/** The parts from which the views are built. */

import type { ComponentChildren, JSX } from "preact";
import type { Fault } from "../../model/tables.ts";
import { parameter, setParameter, useTitle } from "../location.ts";
import type { Answer } from "../server.ts";
import { Advice } from "./command.tsx";

export type Tone = "good" | "busy" | "warn" | "bad" | "plain";

export interface Parent {
  readonly children?: ComponentChildren;
}

/** `children`: the view's buttons. */
export function Heading(
  props: Parent & { readonly title: string; readonly badges?: ComponentChildren; readonly about?: ComponentChildren },
): JSX.Element {
  useTitle(props.title);
  return (
    <div class="heading">
      <div>
        <div class="title">
          <h1>{props.title}</h1>
          {props.badges}
        </div>
        {props.about && <p class="dim">{props.about}</p>}
      </div>
      <div class="buttons">{props.children}</div>
    </div>
  );
}

export function Card({
  title,
  aside,
  children,
}: Parent & { readonly title: string; readonly aside?: ComponentChildren }): JSX.Element {
  return (
    <section class="card" aria-label={title}>
      <div class="card-head">
        <h2>{title}</h2>
        {aside}
      </div>
      {children}
    </section>
  );
}

export function Badge({ tone, children }: Parent & { readonly tone: Tone }): JSX.Element {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Notice({ tone, children }: Parent & { readonly tone: Tone }): JSX.Element {
  return <div class={`notice ${tone}`}>{children}</div>;
}

export function Empty({ children }: Parent): JSX.Element {
  return <p class="empty">{children}</p>;
}

export function Loading({ what }: { readonly what: string }): JSX.Element {
  return (
    <p class="empty" role="status">
      Reading {what}…
    </p>
  );
}

/** Other words at the beginning of a message may be names, which keep their case. */
const firstWord =
  /^(?=(?:an?|the|this|there|it|no|neither|nothing|check|use|expected|refused|failed|option|unknown|too) )./;

/** The cluster's messages begin in lower case and have no full stop. */
export function sentence(text: string): string {
  const capital = text.replace(firstWord, (letter) => letter.toUpperCase());
  return /[.?]$/.test(capital) ? capital : `${capital}.`;
}

export function FaultNotice({ fault }: { readonly fault: Fault }): JSX.Element {
  return (
    <div class="notice bad" role="alert">
      <Advice text={sentence(fault.message)} /> {fault.next && <Advice text={sentence(fault.next)} />}
    </div>
  );
}

/** What may harm clients. */
export function Warnings({ of = [] }: { readonly of: readonly string[] | undefined }): ComponentChildren {
  return of.map((warning) => (
    <Notice key={warning} tone="bad">
      <strong>Warning:</strong> <Advice text={warning} />.
    </Notice>
  ));
}

/** Renders the value of an answer, or else that it is awaited or has failed. */
export function Answered<T>(props: {
  readonly answer: Answer<T> | undefined;
  readonly what: string;
  readonly children: (value: T) => ComponentChildren;
}): ComponentChildren {
  const { answer } = props;
  if (answer === undefined) return <Loading what={props.what} />;
  return answer.fault === undefined ? props.children(answer.value) : <FaultNotice fault={answer.fault} />;
}

/** Entries without a value are left out. */
export function Facts({ of }: { readonly of: Readonly<Record<string, ComponentChildren>> }): JSX.Element {
  const given = Object.entries(of).filter(([, value]) => value !== undefined && value !== false);
  return (
    <dl class="facts">
      {given.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Decorates a figure that stands beside it. */
export function Meter({ share, tone = "busy" }: { readonly share: number; readonly tone?: Tone }): JSX.Element {
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <span style={{ width: `${Math.round(100 * Math.min(1, Math.max(0, share || 0)))}%` }} />
    </span>
  );
}

/** Edits a parameter of the URL. */
export function Search({ name, label }: { readonly name: string; readonly label: string }): JSX.Element {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      spellcheck={false}
      value={parameter(name)}
      onInput={(event) => setParameter(name, event.currentTarget.value)}
    />
  );
}
