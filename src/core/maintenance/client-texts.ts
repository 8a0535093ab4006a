/** Says what baton knows about the new clients of a drain or a resume, and no more. */
import type { ClientEvidence, PortFailures } from "../api/maintenance.ts";
import { counted, formatCount } from "../api/units.ts";
import { sumOf } from "../clients/attempts.ts";
import type { HostFacts } from "./facts.ts";

const portsNamedMax = 3;
const noticed: readonly ClientEvidence["outcome"][] = ["served", "unproven", "none", "unknown"];

/** One notice for the addresses of each target that have the same outcome. Failing and pending ones have a reason instead. */
export function clientsNotice({ clients = [] }: Pick<HostFacts, "clients">): string[] {
  const settled = clients.filter(({ outcome }) => noticed.includes(outcome));
  const keyOf = ({ target, outcome }: ClientEvidence): string => `${target} ${outcome}`;
  const groups = Array.from(new Set(settled.map(keyOf)), (key) => settled.filter((one) => keyOf(one) === key));
  const tolerated = settled.flatMap(({ address, target, failures = [] }) =>
    failures.map(
      (failure) => `Warning: at ${failure.port} of ${address}, ${target} has failed ${failuresText(failure)}.`,
    ),
  );
  return [...groups.flatMap(noticeAbout), ...tolerated.slice(0, portsNamedMax)];
}

/** For a resume. The addresses that are still at other hosts say nothing about this one. */
export function ownClientsNotice({ host, clients }: HostFacts): string[] {
  return clientsNotice({ clients: clients?.filter(({ target }) => target === host) });
}

function noticeAbout(group: readonly ClientEvidence[]): string[] {
  const [first] = group;
  if (first === undefined) return [];
  const { target, outcome, address } = first;
  const subject = group.length === 1 ? address : `${group.length} addresses`;
  const unconfirmed = "so baton can't confirm the service";
  if (outcome === "none") return [`No new client has come to ${subject} since the move, ${unconfirmed}.`];
  if (outcome === "unknown") return [`The agents have not counted the new clients of ${subject}, ${unconfirmed}.`];
  // A leader of version 0.7.0 sends no counts.
  if (first.counts === undefined)
    return outcome === "served" ? [] : [`No new client of ${subject} was served since the move, ${unconfirmed}.`];
  const answered = sumOf(group, ({ counts }) => counts?.answered ?? 0);
  const failed = sumOf(group, ({ counts }) => counts?.failed ?? 0);
  const host = target.replace(/^this /, "This ");
  const share = `${host} has answered ${formatCount(answered)} of ${counted(answered + failed, "new connection")} to ${subject}.`;
  if (outcome === "served") return [share];
  const why = failed === 0 ? "Those are too few" : "The other senders may be strangers";
  return [`${share} ${why}, ${unconfirmed}. Test it from a client.`];
}

/** The end of a sentence about failing ports: their counts, and the senders that fail most. */
export function failingPortsText({ ports, failures = [] }: ClientEvidence): string {
  const named = ports.slice(0, portsNamedMax).map((port) => {
    const failure = failures.find((one) => one.port === port);
    return failure === undefined ? port : `${port} (${failuresText(failure)})`;
  });
  return named.join(", ") + (ports.length > portsNamedMax ? ` and ${ports.length - portsNamedMax} more` : "");
}

function failuresText({ answered, failed, senders }: PortFailures): string {
  const from = senders.length === 1 ? "from" : "most from";
  return `${formatCount(failed)} of ${counted(answered + failed, "new connection")}, ${from} ${senders.join(", ")}`;
}
