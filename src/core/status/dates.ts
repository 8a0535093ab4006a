/** Findings about clocks that differ, and about certificates that are not valid at this time. Pure. */
import { hostNameOf } from "../api/control-host.ts";
import { formatDuration } from "../api/duration.ts";
import { type CertificateFault, type ClockDifference, certificateFaults } from "../api/status.ts";
import type { CertificateFact, Facts } from "./facts.ts";
import { listed } from "./words.ts";

interface Advice {
  readonly text: string;
  readonly next: string;
}

type Certificate = Pick<CertificateFact, "role" | "name" | "fault">;

const minuteMs = 60_000;
const sentencesMax = 3;
export const nodeRoles: readonly string[] = ["agent", "gateway", "tracker", "coordinator"];

/** Nobody knows which clock is right, so each sentence names both sides. It begins with the side that has one host. */
export function clockAdvice(coordinator: string, differences: readonly ClockDifference[]): Advice | undefined {
  const own = hostNameOf(coordinator);
  const others = differences.filter(({ name }) => hostNameOf(name) !== own);
  if (others.length === 0) return undefined;
  const groups = [...Map.groupBy(others, ({ aheadMs }) => Math.round(aheadMs / minuteMs))];
  const sentences = groups.slice(0, sentencesMax).map(([minutes, group]) => {
    const hosts = [...new Set(group.map(({ name }) => hostNameOf(name)))].sort();
    return hosts.length === 1
      ? `The clock of ${listed(hosts)} is ${differenceText(minutes)} that of ${own}.`
      : `The clock of ${own} is ${differenceText(-minutes)} those of ${listed(hosts)}.`;
  });
  if (groups.length > sentencesMax) sentences.push("Further clocks differ too.");
  return { text: sentences.join(" "), next: "on the host whose date is wrong:  timedatectl set-ntp true" };
}

function differenceText(minutes: number): string {
  return `${formatDuration(Math.abs(minutes) * minuteMs)} ${minutes > 0 ? "ahead of" : "behind"}`;
}

/** About those of nodes that have a fault. */
export function certificateAdvice(certificates: readonly Certificate[]): Advice | undefined {
  const invalid = certificates.filter(({ role, fault }) => fault !== undefined && nodeRoles.includes(role));
  const [first] = invalid;
  if (first === undefined) return undefined;
  const sentences = [...Map.groupBy(invalid, ({ fault }) => fault)].map(([fault, group]) => {
    const names = listed(group.map(({ name }) => name));
    const words = certificateFaults[fault as CertificateFault] ?? "is not valid";
    return `The certificate of ${group.length === 1 ? "" : "each of "}${names} ${words}.`;
  });
  const host = hostNameOf(first.name);
  const hasCoordinator = certificates.some(({ role, name }) => role === "coordinator" && hostNameOf(name) === host);
  const remedy = hasCoordinator
    ? `start the coordinator on ${host}, which renews the certificates of its host`
    : `run  baton nodes add ${first.name} --role ${first.role}  on a control host, and the line that it prints on ${host}`;
  return {
    text: sentences.join(" "),
    next: `if the clocks are right, ${remedy}. If it is gone:  baton nodes revoke ${first.name}`,
  };
}

export function clocksFinding({ control }: Facts): Advice | undefined {
  return clockAdvice(control.coordinator, control.time?.differences ?? []);
}

/** While clocks differ, the certificates of those nodes may only seem invalid. */
export function certificatesFinding({ access, control }: Facts): Advice | undefined {
  const differing = new Set(control.time?.differences.map(({ name }) => name));
  return certificateAdvice((access?.credentials ?? []).filter(({ name, revoked }) => !revoked && !differing.has(name)));
}

/** Whether one of these findings says why the node may not be connected. Starting it would not help then. */
export function hasDateFault({ access, control }: Facts, node: string): boolean {
  const invalid = (access?.credentials ?? []).filter(({ fault }) => fault !== undefined);
  return [...invalid, ...(control.time?.differences ?? [])].some(({ name }) => name === node);
}
