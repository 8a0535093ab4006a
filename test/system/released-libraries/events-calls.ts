/** The methods of `baton/events` that take options, each with the values that programs pass. */
import {
  clear,
  drawnOnly,
  flag,
  further,
  leaf,
  misread,
  noObject,
  number,
  object,
  type Shape,
  text,
  tuple,
  word,
  wrong,
} from "./shapes.ts";

const since = new Date("2026-01-31T12:00:00Z");

const from = leaf(
  undefined,
  clear("new", "all", "latest", null, false),
  // `null` is the highest sequence in an empty table.
  clear(
    { after: 2 },
    { after: 0 },
    { after: null },
    { after: undefined },
    { after: -1 },
    { after: 2n },
    { after: "2" },
  ),
  clear({ after: 2, name: "audit" }, { sequence: 2, message: {} }),
  misread("sequence", { after: 2 }, { after: 2, sequence: 4 }),
  clear({ last: 2 }, { last: "2" }, { last: 0 }, { last: null }, { last: Number.POSITIVE_INFINITY }),
  clear({ since }, { since, name: "audit" }, { since: null }),
  wrong("oldest", "ALL", {}, { after: "two" }, { since: "yesterday" }),
);

const common = {
  from,
  // A released library begins at "all" if it takes the value for a name.
  durable: leaf(undefined, clear("audit", 7), misread("absent", undefined, null, false)),
  follow: flag(),
  signal: leaf(undefined, clear(new AbortController().signal, null, false)),
  onNotice: leaf(
    undefined,
    clear(null, false, () => undefined),
  ),
  name: further,
};
const drawn = Object.fromEntries(Object.entries(common).map(([name, shape]) => [name, drawnOnly(shape)]));
const address = text("203.0.113.10");

export const eventsCalls: Readonly<Record<string, Shape>> = {
  connections: tuple(
    object({ ...common, address, containing: leaf(undefined, clear(["a"], "a", [], null, false)) }, noObject),
  ),
  remaps: tuple(object({ ...drawn, id: text("r1") })),
  audit: tuple(object({ durable: leaf("audit"), shared: flag(), from: leaf("all", clear({ after: null })) })),
  cluster: tuple(object(drawn, noObject)),
  flows: tuple(object({ ...drawn, shard: number(3) })),
  subscriptions: tuple(object({ all: flag(), name: further }, noObject)),
  addConsumer: tuple(
    leaf("vector"),
    object({ events: word("audit", "connections"), address, from, push: flag(), name: further }, noObject),
  ),
};
