/** The options of a subscription, and their readers (SPEC B12). */
import { types } from "node:util";
import {
  callback,
  count,
  fields,
  flag,
  isAbsent,
  listOf,
  numeric,
  type Reader,
  type Readers,
  refuse,
  signal,
  text,
} from "../../cluster/rpc/options/values.ts";
import type { Start } from "./position.ts";

export interface SubscribeOptions {
  /**
   * The first message: the next one (`new`, the default), the newest of every remap, action, event or shard (`latest`), or
   * the oldest one that NATS still has (`all`). To continue after an interruption, pass the sequence of the last message
   * that was handled as `after`, which may be `null` in the first run. `last` begins that many messages before the end of the stream.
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

export interface RemapsOptions extends SubscribeOptions {
  /** Only the changes of this remap. */
  readonly id?: string;
}

export interface FlowsOptions extends SubscribeOptions {
  /** Only the log of this shard. */
  readonly shard?: number;
}

const startWords = ["new", "latest", "all"] as const;
const startForms = '"new", "latest", "all", { after: sequence }, { last: count } or { since: Date }';

const sequence = numeric("a whole number", Number.isInteger);
const messages = numeric("a number from 0", (value) => value >= 0);

/** The forms of a start by their field. An absent value is that of a first run, which has stored no position yet. */
const startReaders: Readonly<Record<string, Reader<Start>>> = {
  since(field, value) {
    if (isAbsent(value)) return "all";
    return types.isDate(value) && !Number.isNaN(value.getTime()) ? { since: value } : refuse(field, "a Date", value);
  },
  after: (field, value) => ({ after: Math.max(0, sequence(field, value) ?? 0) }),
  last: (field, value) => ({ last: messages(field, value) ?? 0 }),
  // A program passes the last event that it has received.
  sequence: (field, value) => ({ after: Math.max(0, sequence(field, value) ?? 0) }),
};

export const start: Reader<Start | undefined> = (field, value) => {
  if (!value) return undefined;
  if (typeof value !== "object") return startWords.find((word) => word === value) ?? refuse(field, startForms, value);
  const forms = Object.entries(startReaders).filter(([name]) => name in value);
  const [name, read] =
    forms.find(([one]) => !isAbsent(Reflect.get(value, one))) ?? forms[0] ?? refuse(field, startForms, value);
  return read(`${field}.${name}`, Reflect.get(value, name));
};

const commonFields: Readers<SubscribeOptions> = {
  from: start,
  durable: text,
  shared: flag,
  onNotice: callback,
  follow: flag,
  signal,
};

/** Makes the reader of a subscription's options. It throws an error that names the wrong one. */
function optionsReader<Options extends SubscribeOptions>(readers: Readers<Options>): (given: unknown) => Options {
  const read = fields(readers);
  return (given) => {
    const options = read("", given);
    const { shared, durable, from } = options;
    if (shared && durable === undefined) throw new Error("a shared subscription needs a name: add the option durable");
    if (shared && from === "latest")
      throw new Error('a shared subscription has no order, so it can\'t begin at "latest"');
    return options;
  };
}

export const readSubscribeOptions = optionsReader<SubscribeOptions>(commonFields);
export const readRemapsOptions = optionsReader<RemapsOptions>({ ...commonFields, id: text });
export const readFlowsOptions = optionsReader<FlowsOptions>({ ...commonFields, shard: count });
export const readConnectionsOptions = optionsReader<ConnectionsOptions>({
  ...commonFields,
  address: text,
  containing: listOf(text, (one) => [one]),
});

export interface ListingOptions {
  /** The subscriptions of everybody, for administrators. */
  readonly all?: boolean | undefined;
}

export const listingOptions = fields<ListingOptions>({ all: flag });
