/** Commands that can be copied, alone and within a message. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { passagesOf } from "../../model/advice.ts";
import { useCluster } from "../cluster.ts";

const confirmationMs = 2_000;
/** A line must not break at one of its hyphens. */
const option = /((?<= )--[a-z-]{1,24})/;
const icons = { copy: "M5.5 5.5h8v8h-8zM10.5 3.5v-1h-8v8h1", done: "M3 8.5l3.5 3.5 6.5-7.5" } as const;

export function Command({ text }: { readonly text: string }): JSX.Element {
  const code = useRef<HTMLElement>(null);
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    const timer = isCopied ? setTimeout(() => setCopied(false), confirmationMs) : undefined;
    return () => clearTimeout(timer);
  }, [isCopied]);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
    } catch {
      // Without HTTPS, only a page on loopback has `navigator.clipboard`.
      if (code.current !== null) getSelection()?.selectAllChildren(code.current);
      setCopied(document.execCommand("copy"));
    }
  };
  const label = isCopied ? "Copied" : "Copy the command";
  return (
    <span class="copyable">
      <code ref={code}>
        {text.split(option).map((part, index) => (index % 2 === 1 ? <span key={index}>{part}</span> : part))}
      </code>
      <button type="button" aria-label={label} title={label} onClick={() => void copy()}>
        <svg viewBox="0 0 16 16" aria-hidden="true">
          <path d={isCopied ? icons.done : icons.copy} />
        </svg>
      </button>
    </span>
  );
}

export function Advice({ text }: { readonly text: string }): ComponentChildren {
  const { commands } = useCluster().notes;
  if (commands === undefined) return text;
  return passagesOf(text, commands).map((passage, index) =>
    passage.isCommand ? <Command key={index} text={passage.text} /> : passage.text,
  );
}
