/** Converts checks to and from protobuf messages. The readers throw a FieldFault. */

import {
  type Check,
  type CheckResult,
  checkForms,
  checksMax,
  isUrlCheck,
  parseCheck,
} from "../../../core/api/check.ts";
import type * as proto from "../../gen/baton/v1/remap.ts";
import { FieldFault, readList, readText } from "./fields.ts";

export function readCheck(text: string, field: string): Check {
  const check = parseCheck(text);
  if (check === undefined) throw new FieldFault(field, checkForms, JSON.stringify(text));
  return check;
}

export function readChecks(field: string, texts: readonly string[]): readonly Check[] {
  return [...new Set(readList(field, texts, checksMax, readCheck))];
}

interface CheckFields {
  readonly checks: string[];
  readonly allChecks: string[];
}

/** For answers. A client of version 0.3.0 refuses a whole list if `checks` has a form that it does not know. */
export function checksToProto(all: readonly Check[] = []): CheckFields {
  return { checks: all.filter((check) => !isUrlCheck(check)), allChecks: all.some(isUrlCheck) ? [...all] : [] };
}

export function checkTextsOf({ checks = [], allChecks = [] }: Partial<CheckFields>): string[] {
  return allChecks.length > 0 ? allChecks : checks;
}

export function readCheckResult(result: proto.CheckResult, field: string): CheckResult {
  const { check, passing, message, deferred, overdue } = result;
  return {
    check: readText(`${field}.check`, check),
    passing,
    message: readText(`${field}.message`, message),
    ...(deferred && { deferred }),
    ...(overdue && { overdue }),
  };
}
