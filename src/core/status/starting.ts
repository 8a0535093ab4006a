/** Tells a new cluster whose services are still starting from one that has failed. Pure. */
import type { Facts } from "./facts.ts";
import type { Finding } from "./findings.ts";

/** What every new cluster reports until its leader is elected, its nodes have connected, and its trackers have their shards. */
const findingsOfStart: readonly string[] = [
  "no-leader",
  "shards-without-copy",
  "shard-copies",
  "store-empty",
  "services-down",
  "coordinators-not-ready",
];

export function isStarting({ control }: Facts, findings: readonly Finding[]): boolean {
  const problems = findings.filter(({ severity }) => severity !== "note");
  // The gossip knows the version of a service that has run.
  const hasLostService = control.services.some(
    ({ state, version }) => (state === "dead" || state === "left") && version !== "",
  );
  return (
    control.isNew === true &&
    !hasLostService &&
    problems.length > 0 &&
    problems.every(({ id }) => findingsOfStart.includes(id))
  );
}

/** The findings as a user should read them while the cluster starts. Their advice is for failures. */
export function startingNotes(findings: readonly Finding[]): readonly Finding[] {
  return findings.map((one) => (one.severity === "note" ? one : { id: one.id, severity: "note", text: one.text }));
}
