/** A durable subscription, and the consumers that it has in NATS: `PART-NAME@USER`, or `PART-NAME` without a user. */
import { AckPolicy, type ConsumerInfo, DeliverPolicy, type JetStreamManager } from "nats";
import { isNodeRole, type Subject } from "../../cluster/authority/role.ts";
import { apiCode, apiCodes } from "../../cluster/bus/nats-fault.ts";
import { durableNameForms, durableNamePattern, isDurableName, nameFault } from "../../core/api/name.ts";

export interface Durable {
  readonly manager: JetStreamManager;
  readonly stream: string;
  readonly name: string;
  /** Undefined without an identity, and in version 0.5.0. */
  readonly user: string | undefined;
}

/**
 * - `position`: the bookmark.
 * - `lock`: the process that reads.
 * - `shared`: delivers to replicas.
 * - `forgotten`: the user no longer wants the position of this name that has no user.
 */
const parts = ["position", "lock", "shared", "forgotten"] as const;
export type Part = (typeof parts)[number];

const userPattern = "_root|[A-Za-z0-9][\\w~-]{0,62}";
const consumerForm = new RegExp(`^(${parts.join("|")})-(${durableNamePattern})(?:@(${userPattern}))?$`);

/** Root reads as the coordinator of its host, and has the same positions on each. No person's name begins with "_". */
const rootUser = "_root";

export function userOf({ role, name }: Subject): string {
  return isNodeRole(role) ? rootUser : name;
}

export function consumerOf(durable: Pick<Durable, "name" | "user">, part: Part): string {
  return `${part}-${suffixOf(durable)}`;
}

/** A consumer's name has no ".", and a user's name has no "~". */
export function suffixOf({ name, user }: Pick<Durable, "name" | "user">): string {
  if (!isDurableName(name)) throw new Error(`${JSON.stringify(name)} is not a durable name: use ${durableNameForms}`);
  const expected = user === undefined || user === rootUser ? undefined : nameFault(user, "existing");
  if (expected !== undefined) throw new Error(`${JSON.stringify(user)} is not a user: expected ${expected}`);
  return user === undefined ? name : `${name}@${user.replaceAll(".", "~")}`;
}

/** Undefined for the consumer of another program. */
export function parseConsumer(consumer: string): (Pick<Durable, "name" | "user"> & { part: Part }) | undefined {
  const [, part, name, user] = consumerForm.exec(consumer) ?? [];
  return name === undefined ? undefined : { part: part as Part, name, user: user?.replaceAll("~", ".") };
}

/** A subject of the stream on which nobody publishes, for consumers that must deliver nothing. */
export function silentSubject(stream: string): string {
  return `${stream.toLowerCase().replace("_", ".")}._none`;
}

/**
 * Stores a text as the description of a consumer that nobody reads. Returns false if the consumer is absent, and `mayAdd`
 * says no.
 */
export async function describeConsumer(
  { manager, stream }: Durable,
  { name, subject }: { readonly name: string; readonly subject: string },
  description: string,
  mayAdd?: () => Promise<boolean>,
): Promise<boolean> {
  const update = (): Promise<unknown> => unlessAbsent(manager.consumers.update(stream, name, { description }));
  if (await update()) return true;
  if (mayAdd && !(await mayAdd())) return false;
  const idle = { deliver_policy: DeliverPolicy.New, ack_policy: AckPolicy.Explicit };
  try {
    await manager.consumers.add(stream, { ...idle, durable_name: name, description, filter_subject: subject });
  } catch (error) {
    // Another replica may have been faster.
    if (!(await update())) throw error;
  }
  return true;
}

export function findConsumer(durable: Durable, part: Part): Promise<ConsumerInfo | undefined> {
  return unlessAbsent(durable.manager.consumers.info(durable.stream, consumerOf(durable, part)));
}

/** Returns false if there was none. */
export async function removeConsumer(durable: Durable, part: Part): Promise<boolean> {
  return (await unlessAbsent(durable.manager.consumers.delete(durable.stream, consumerOf(durable, part)))) ?? false;
}

/** Undefined if the request names a consumer or a message that does not exist. */
export async function unlessAbsent<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (apiCode(error) === apiCodes.consumerNotFound || apiCode(error) === apiCodes.messageNotFound) return undefined;
    throw error;
  }
}
