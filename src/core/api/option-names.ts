/**
 * Coordinators name the options of a remap by the fields of its policy, as in `policy.returnPath=direct`, because programs
 * read their messages, too. The command line shows its own options instead.
 */
import type { RemapPreview } from "./remap.ts";

/** Options whose names don't follow from those of their fields. */
const irregular: Readonly<Record<string, string>> = {
  returnPath: "--return",
  ports: "--port",
  checks: "--check",
  sharePercent: "--share",
  clientAffinityMs: "--affinity",
};

export function withOptionNames(message: string): string {
  return message.replace(/\bpolicy\.([a-z][A-Za-z]*)\b(?:=(\w+))?/g, (_all, field: string, value?: string) => {
    const name = field.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    if (value === "false") return `--no-${name}`;
    return `${irregular[field] ?? `--${name}`}${value === undefined ? "" : ` ${value}`}`;
  });
}

export function previewWithOptionNames(preview: RemapPreview): RemapPreview {
  const refusals = preview.refusals.map((refusal) => ({ ...refusal, message: withOptionNames(refusal.message) }));
  return { ...preview, refusals, ...(preview.remarks && { remarks: preview.remarks.map(withOptionNames) }) };
}
