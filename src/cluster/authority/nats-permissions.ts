/**
 * What each role may publish and subscribe to in NATS. `NAME` stands for the node's own name. nats-server enforces it, the
 * documentation and a test for each cell are generated from it.
 */
import { nameInSubject } from "../../core/api/name.ts";
import { type Role, roleOf, type Subject } from "./role.ts";

export interface NatsAccess {
  readonly publish: readonly string[];
  readonly subscribe: readonly string[];
}

/**
 * Newer servers put these before the stream in the subjects of flow control and acknowledgements. The permissions for that form
 * demand more parts than the older form has, so they match no consumer of another stream.
 */
const domainAndAccount = "*.*";

/** Reads of JetStream: the state of a stream, its messages, and consumers with the messages that they deliver. */
function readsOf(stream: string): readonly string[] {
  return [
    `$JS.API.STREAM.INFO.${stream}`,
    `$JS.API.STREAM.MSG.GET.${stream}`,
    `$JS.API.DIRECT.GET.${stream}`,
    `$JS.API.DIRECT.GET.${stream}.>`,
    `$JS.API.CONSUMER.CREATE.${stream}`,
    `$JS.API.CONSUMER.CREATE.${stream}.>`,
    `$JS.API.CONSUMER.DURABLE.CREATE.${stream}.>`,
    `$JS.API.CONSUMER.INFO.${stream}.>`,
    `$JS.API.CONSUMER.DELETE.${stream}.>`,
    `$JS.FC.${stream}.>`,
    `$JS.FC.${domainAndAccount}.${stream}.*.*`,
  ];
}

const flowStream = "BATON_FLOWS";
const connectionStream = "BATON_CONNECTIONS";
const store = "KV_baton";
const common = ["$JS.API.INFO", "$JS.API.STREAM.NAMES"];
const eventStreams = [connectionStream, "BATON_REMAPS", "BATON_AUDIT", "BATON_CLUSTER"];

/** Includes NATS's default inbox. It is safe only for a user who is alone in an account. */
export const everyInbox = "_INBOX.>";

/** The published streams that a subscriber may read. */
export function streamsOf(role: Role | undefined): readonly string[] {
  return role === "collect" ? eventStreams : [flowStream, ...eventStreams];
}

function subscriberRequests(role: Role): readonly string[] {
  const reads = (stream: string): readonly string[] => [
    ...readsOf(stream),
    `$JS.API.CONSUMER.LIST.${stream}`,
    `$JS.API.CONSUMER.NAMES.${stream}`,
    `$JS.API.CONSUMER.MSG.NEXT.${stream}.>`,
    `$JS.ACK.${stream}.>`,
    `$JS.ACK.${domainAndAccount}.${stream}.*.*.*.*.*.>`,
  ];
  return [...common, ...streamsOf(role).flatMap(reads)];
}

/** People and their programs read the published streams, and not the store. */
function subscriber(role: Role): NatsAccess {
  return {
    publish: [...subscriberRequests(role), "$JS.API.STREAM.LIST"],
    subscribe: [`_INBOX.${role}.NAME.>`, "baton.>"],
  };
}

/** Only coordinators may create or change a stream: its configuration can copy messages from and to any other stream. */
export const natsAccess: Readonly<Record<Role, NatsAccess>> = {
  coordinator: { publish: [">"], subscribe: [">"] },
  tracker: {
    publish: [
      ...common,
      ...readsOf(flowStream),
      ...readsOf(store),
      "baton.flow-stream.keep",
      "baton.flow-stream.set",
      "baton.resync.*",
      "baton.resync-all",
      "baton.cluster.*",
      "baton.audit.refused",
    ],
    subscribe: ["_INBOX.tracker.NAME.>"],
  },
  agent: {
    publish: [
      ...common,
      ...readsOf(flowStream),
      ...readsOf(store),
      "baton.flow-stream.keep",
      "baton.flows.*",
      "baton.connections.*.NAME",
      // A restarted agent reads its last events. It has no right to consumers, so it can't disturb a durable one.
      `$JS.API.STREAM.INFO.${connectionStream}`,
      `$JS.API.STREAM.MSG.GET.${connectionStream}`,
      "baton.resync.*",
      "baton.resync-all",
      "baton.cluster.*",
      "baton.audit.refused",
    ],
    subscribe: ["_INBOX.agent.NAME.>", "baton.resync.NAME", "baton.resync-all"],
  },
  gateway: { publish: [], subscribe: [] },
  view: subscriber("view"),
  operate: subscriber("operate"),
  administer: subscriber("administer"),
  collect: {
    publish: subscriberRequests("collect"),
    subscribe: [everyInbox, "baton.connections.>"],
  },
};

/** Where a member gets answers. Nobody else can read them. */
export function inboxOf({ role, name }: Subject): string {
  return `_INBOX.${role}.${nameInSubject(name)}`;
}

/** The inverse of {@link inboxOf}. */
export function ownerOfInbox(inbox: string): Subject | undefined {
  const [, word = "", name = ""] = /^_INBOX\.([a-z]+)\.(.+)$/.exec(inbox) ?? [];
  const role = roleOf(word);
  return role && { role, name: name.replaceAll("~", ".") };
}

export interface NatsUser {
  readonly role: Role;
  readonly name: string;
  /** Public key for NATS. */
  readonly natsKey: string;
}

export function accessOf({ role, name }: Pick<NatsUser, "role" | "name">): NatsAccess {
  const own = (subject: string): string => subject.replace(/(?<=\.)NAME(?=\.|$)/, nameInSubject(name));
  const { publish, subscribe } = natsAccess[role];
  return { publish: publish.map(own), subscribe: subscribe.map(own) };
}
