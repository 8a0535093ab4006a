/**
 * The words that the libraries' options take (SPEC B12). No compiler checks them for a JavaScript program, and a message would
 * turn an unknown one into the default.
 */
import { remapGoals } from "../../../core/api/goal.ts";
import { type DrainHostRequest, deadlineActions, ignorableCauses } from "../../../core/api/maintenance.ts";
import type { Wire } from "../../../core/api/option.ts";
import { optionEntries } from "../../../core/api/policy.ts";
import type { UdpPolicy } from "../../../core/api/udp-policy.ts";
import { protocols } from "../../../core/flow/flow.ts";
import { FieldFault } from "../codec/fields.ts";

/** Throws a FieldFault. The value is neither undefined nor null. */
type Rule = (field: string, value: unknown) => void;
type Rules<Name extends string = string> = Readonly<Record<Name, Rule>>;

/** For a value that is no word. Its codec or the coordinator checks it. */
const free: Rule = () => undefined;

function oneOf(words: readonly unknown[]): Rule {
  return (field, value) => {
    if (words.includes(value)) return;
    throw new FieldFault(
      field,
      `one of ${words.join(", ")}`,
      typeof value === "string" ? JSON.stringify(value) : value,
    );
  };
}

function listOf(rule: Rule): Rule {
  return (field, value) => {
    if (!Array.isArray(value)) throw new FieldFault(field, "a list", `a value of the type ${typeof value}`);
    for (const item of value) rule(field, item);
  };
}

/** Allows other fields, so that a program can pass an answer as a request. */
function fields(rules: Rules): Rule {
  return (field, value) => {
    if (typeof value !== "object") throw new FieldFault(field, "an object", `a value of the type ${typeof value}`);
    for (const [name, rule] of Object.entries(rules)) {
      const given: unknown = Reflect.get(Object(value), name);
      if (given !== undefined && given !== null) rule(field === "" ? name : `${field}.${name}`, given);
    }
  };
}

/** Also refuses a name that has no rule. */
function onlyFields(rules: Rules): Rule {
  const [values, names] = [fields(rules), oneOf(Object.keys(rules))];
  return (field, value) => {
    values(field, value);
    for (const [name, given] of Object.entries(Object(value)))
      if (given !== undefined) names(field === "" ? "an option's name" : `a name in ${field}`, name);
  };
}

const flag = oneOf([true, false]);

function ruleOf(wire: Wire): Rule {
  if (wire.kind === "enum") return oneOf(wire.words);
  if (wire.kind === "flag") return flag;
  if (wire.kind !== "udp") return free;
  const rules: Rules<keyof UdpPolicy> = { idleMs: free, flows: oneOf(["follow", "move"]), exceptPorts: free };
  return onlyFields(rules);
}

const policy = onlyFields(Object.fromEntries(optionEntries.map(([name, { type }]) => [name, ruleOf(type.wire)])));

const host: Rules<keyof DrainHostRequest> = {
  instance: free,
  to: free,
  deadlineMs: free,
  onDeadline: oneOf(deadlineActions),
  cutOverMs: free,
  closeIdleMs: free,
  checks: free,
  skipChecks: flag,
  skipSegmentProof: flag,
  ignore: listOf(oneOf(ignorableCauses)),
  ignorePorts: free,
  dryRun: flag,
};

/** By the kind of request. test/unit/sdk/client/option-words.test.ts does not compile until it tries each such option. */
const vocabulary = {
  remap: fields({ policy }),
  wait: fields({ goal: oneOf(remapGoals), wait: oneOf(remapGoals) }),
  abort: fields({ cut: flag }),
  list: fields({ openOnly: flag }),
  evacuation: fields({ policy, undo: flag }),
  drain: fields({ policy, resume: flag }),
  host: onlyFields(host),
  address: fields({ tunnel: flag, onFailover: oneOf(["follow", "cut"]) }),
  cordon: fields({ cordoned: flag }),
  lookup: fields({ fresh: flag }),
  port: fields({ protocol: oneOf(protocols) }),
} satisfies Rules;

export type RequestKind = keyof typeof vocabulary;

/** Throws a FieldFault that lists the allowed words. An option that is undefined or null is absent. */
export function checkWords(kind: RequestKind, options: object): void {
  vocabulary[kind]("", options);
}
