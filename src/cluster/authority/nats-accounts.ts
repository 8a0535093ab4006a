/**
 * The accounts of nats-server, and the subjects that pass between them.
 *
 * Permissions cover neither the reply subject of a request nor the deliver subject of a consumer. Within one account, any
 * user could have JetStream send to a subject that a stream stores. Therefore only coordinators are in the account with the
 * streams. An answer arrives in the account of the user who asked, and that account imports only what its users may publish.
 * Each collector has an account of its own, so it can use any inbox and still gets only its own answers.
 */
import { inboxOf, natsAccess } from "./nats-permissions.ts";
import { personRoles, type Role, type Subject } from "./role.ts";

/** Has the streams. Also the name of their directory. */
export const storeAccount = "BATON";
const trackers = "BATON_TRACKERS";
const agents = "BATON_AGENTS";
const subscribers = "BATON_SUBSCRIBERS";

export function accountOf({ role, name }: Subject): string {
  // The server puts the names of accounts into subjects.
  return role === "collect" ? `BATON_COLLECTOR_${name.replaceAll(".", "~")}` : commonAccountOf(role);
}

function commonAccountOf(role: Exclude<Role, "collect">): string {
  if (role === "coordinator") return storeAccount;
  if (role === "tracker") return trackers;
  return role === "agent" ? agents : subscribers;
}

/** A subject that one account exports and another imports. The importer publishes to a service, and subscribes to a stream. */
interface Link {
  readonly kind: "service" | "stream";
  readonly subject: string;
  readonly exporter: string;
  readonly importer: string;
}

const resyncSubjects = ["baton.resync.*", "baton.resync-all"];
const connectionSubjects = "baton.connections.*.>";
const storedSubjects = ["baton.remaps.*", "baton.audit.*", "baton.cluster.*", "baton.flows.*", connectionSubjects];
/** Where clients let push consumers deliver by default. Every collector can listen here, so baton's own inboxes are longer. */
const defaultPushInbox = "_INBOX.*";

function linksOf(role: Role, importer: string, inboxes: readonly string[]): readonly Link[] {
  const ends = { exporter: storeAccount, importer };
  const requests = natsAccess[role].publish.filter((subject) => !resyncSubjects.includes(subject));
  return [
    // The permissions of each user check the name.
    ...requests.map((subject): Link => ({ kind: "service", subject: subject.replace(/NAME$/, ">"), ...ends })),
    // Push consumers deliver here.
    ...inboxes.map((subject): Link => ({ kind: "stream", subject, ...ends })),
  ];
}

function collectorLinks(collector: Subject): readonly Link[] {
  const importer = accountOf(collector);
  return [
    ...linksOf(collector.role, importer, [defaultPushInbox, `${inboxOf(collector)}.>`]),
    // For plain subscriptions. nats-server 2.9 lets the store's account pass a subject to only one other account.
    { kind: "stream", subject: connectionSubjects, exporter: agents, importer },
  ];
}

const commonLinks: readonly Link[] = [
  ...(["tracker", "agent", ...personRoles] as const).flatMap((role) =>
    linksOf(role, commonAccountOf(role), [`_INBOX.${role}.>`]),
  ),
  ...resyncSubjects.flatMap((subject): Link[] => [
    { kind: "stream", subject, exporter: trackers, importer: agents },
    { kind: "stream", subject, exporter: trackers, importer: subscribers },
    { kind: "stream", subject, exporter: agents, importer: subscribers },
  ]),
  // For plain subscriptions. A push consumer delivers only if a subscription names exactly its subject. An imported stream
  // would create such a subscription beside the streams; a service creates only one with a wildcard.
  ...storedSubjects.map(
    (subject): Link => ({ kind: "service", subject, exporter: subscribers, importer: storeAccount }),
  ),
];

/** In the form of nats-server's configuration. */
export interface NatsAccount {
  readonly name: string;
  readonly exports: readonly object[];
  readonly imports: readonly object[];
}

export function natsAccounts(users: readonly Subject[]): readonly NatsAccount[] {
  const collectors = users.filter(({ role }) => role === "collect");
  const links = [...commonLinks, ...collectors.flatMap(collectorLinks)];
  return [...new Set([storeAccount, trackers, agents, subscribers, ...collectors.map(accountOf)])].map((name) => {
    const exported = links.filter(({ exporter }) => exporter === name);
    const imported = links.filter(({ importer }) => importer === name);
    return {
      name,
      exports: onePerSubject(exported, ({ subject }) => subject).map((link) => exportOf(link, exported)),
      imports: onePerSubject(imported, ({ exporter, subject }) => `${exporter} ${subject}`).map(importOf),
    };
  });
}

/** Roles that share an account have the same links. */
function onePerSubject(all: readonly Link[], keyOf: (link: Link) => string): readonly Link[] {
  return [...new Map(all.map((link) => [keyOf(link), link])).values()];
}

function exportOf({ kind, subject, exporter }: Link, exported: readonly Link[]): object {
  const importers = exported.filter((link) => link.subject === subject);
  return {
    [kind]: subject,
    accounts: [...new Set(importers.map(({ importer }) => importer))],
    // A pull request gets many messages.
    ...(subject.startsWith("$JS.API.CONSUMER.MSG.NEXT.") && { response_type: "stream" }),
    // Subscribers never answer, so the server need not remember for long whom to answer.
    ...(exporter === subscribers && { response_threshold: "1s" }),
  };
}

function importOf({ kind, subject, exporter }: Link): object {
  return { [kind]: { account: exporter, subject } };
}
