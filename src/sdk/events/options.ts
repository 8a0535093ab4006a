/** The options of a subscription, and their check for programs without types. */
import { inspect, types } from "node:util";
import type { Start } from "./position.ts";

export interface SubscribeOptions {
  /**
   * The first message: the next one (`new`, the default), the newest of every remap, action, event or shard (`latest`), or
   * the oldest one that NATS still has (`all`). To continue after an interruption, pass the sequence of the last message
   * that was handled as `after`. `last` begins that many messages before the end of the stream.
   */
  readonly from?: Start;
  /**
   * NATS keeps the position under this name, and the next subscription with it continues there. `from` applies only to
   * the first, and its default is `all`. A message counts as handled when the loop asks for the next one. Each user has
   * their own names. While one process reads, a second one with the same name waits.
   */
  readonly durable?: string | undefined;
  /** With `durable`: all processes with this name share the messages. They handle them in no fixed order. */
  readonly shared?: boolean | undefined;
  /** Gets notices for a log, such as that the subscription waits for another process. Default: standard error. */
  readonly onNotice?: ((text: string) => void) | undefined;
  /** `false` ends the subscription after the messages that are stored already. */
  readonly follow?: boolean;
  /** Ends the subscription. The iterator then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

export interface ConnectionsOptions extends SubscribeOptions {
  /** Only the events of this public or floating address. */
  readonly address?: string | undefined;
  /**
   * Speeds up a search: the subscription may skip an event unless its JSON contains one of these texts, such as
   * `"peer":"198.51.100.7"`. It skips no gap. Check the events that you get, because there may be others.
   * A durable subscription skips nothing.
   */
  readonly containing?: readonly string[] | undefined;
}

const startWords: readonly string[] = ["new", "latest", "all"];
const startForms = '"new", "latest", "all", { after: sequence }, { last: count } or { since: Date }';

function isStart(from: unknown): boolean {
  if (typeof from !== "object" || from === null) return startWords.includes(from as string);
  if ("since" in from) return types.isDate(from.since) && !Number.isNaN(from.since.getTime());
  if ("after" in from) return Number.isInteger(from.after) && Number(from.after) >= 0;
  return "last" in from && Number(from.last) >= 0;
}

export function refuseOption(name: string, value: unknown, allowed: string): never {
  throw new Error(`the option ${name} can't be ${inspect(value)}: use ${allowed}`);
}

export function checkStart(from: unknown): void {
  if (from !== undefined && !isStart(from)) refuseOption("from", from, startForms);
}

/** A word such as "false" or "no" would count as true. */
export function checkSwitches(switches: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(switches))
    if (typeof value === "string" && value !== "" && value !== "true") refuseOption(name, value, "true or false");
}

export function checkOptions({ from, durable, shared, follow }: SubscribeOptions): void {
  checkStart(from);
  checkSwitches({ shared, follow });
  if (shared && durable === undefined) throw new Error("a shared subscription needs a name: add the option durable");
  if (shared && from === "latest")
    throw new Error('a shared subscription has no order, so it can\'t begin at "latest"');
}
