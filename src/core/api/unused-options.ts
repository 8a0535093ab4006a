/**
 * Finds the options of a drain that have no effect without another one. The command refuses them. The library and gRPC have
 * accepted them since their release, so their report has a notice.
 */
import type { DrainHostRequest, HostReport } from "./maintenance.ts";

type Deadline = {
  readonly [Name in "deadlineMs" | "onDeadline" | "cutOverMs"]?: DrainHostRequest[Name] | undefined;
};

export type UnusedOption = "onDeadline" | "cutOverMs";

export function unusedOptions({ deadlineMs, onDeadline, cutOverMs }: Deadline): readonly UnusedOption[] {
  const hasDeadline = deadlineMs !== undefined;
  return [
    ...(onDeadline !== undefined && !hasDeadline ? ["onDeadline" as const] : []),
    ...(cutOverMs !== undefined && !(hasDeadline && onDeadline === "cut") ? ["cutOverMs" as const] : []),
  ];
}

const notices: Readonly<Record<UnusedOption, string>> = {
  onDeadline: "The option onDeadline has no effect, because the drain has no deadlineMs.",
  cutOverMs: 'The option cutOverMs causes no cut. For that, the drain needs deadlineMs, and onDeadline "cut".',
};

export function withUnusedOptions(request: Deadline, report: HostReport): HostReport {
  return { ...report, notices: [...unusedOptions(request).map((name) => notices[name]), ...report.notices] };
}
