/** How `baton/events` reads the options of a JavaScript program. */
import { expect, it } from "vitest";
import { readConnectionsOptions, readSubscribeOptions } from "../../../src/sdk/events/options.ts";

it.each(["oldest", "All", 5, {}])("refuses the start %j, and names the allowed ones (B12)", (from) =>
  expect(() => readSubscribeOptions({ from })).toThrow('from: expected "new", "latest", "all", { after'),
);

it.each([
  [{ after: "five" }, 'from.after: expected a whole number, found "five"'],
  [{ after: 1.5 }, "from.after: expected a whole number"],
  [{ last: "few" }, "from.last: expected a number from 0"],
  [{ last: -1 }, "from.last: expected a number from 0"],
  [{ since: "1h" }, "from.since: expected a Date"],
  [{ since: new Date("") }, "from.since: expected a Date"],
])("refuses the start %j (B12)", (from, message) => expect(() => readSubscribeOptions({ from })).toThrow(message));

it.each(["shared", "follow"])("refuses a word for %s that would count as true (B12)", (name) => {
  expect(() => readSubscribeOptions({ durable: "audit", [name]: "no" })).toThrow(
    `${name}: expected one of true, false, found "no"`,
  );
});

it.each([
  [null, undefined],
  ["latest", "latest"],
  [{ after: null }, { after: 0 }],
  [{ after: -1 }, { after: 0 }],
  [{ after: "5" }, { after: 5 }],
  [{ after: 5n, sequence: 9 }, { after: 5 }],
  [{ sequence: 9, message: {} }, { after: 9 }],
  [{ since: null, last: "3" }, { last: 3 }],
  [{ since: null }, "all"],
  [{ last: null }, { last: 0 }],
  [{ last: Number.POSITIVE_INFINITY }, { last: Number.POSITIVE_INFINITY }],
  [{ since: new Date(0) }, { since: new Date(0) }],
])("reads the start %o (B12)", (from, meant) => expect(readSubscribeOptions({ from }).from).toEqual(meant));

it("reads absent options, flags and a single text (B12)", () => {
  const given = { durable: null, address: false, shared: 0, follow: "false", containing: '"a":1,"b"', other: 1 };
  expect(readConnectionsOptions(given)).toStrictEqual({ shared: false, follow: false, containing: ['"a":1,"b"'] });
});

it("refuses a shared subscription without a name, or from the latest messages", () => {
  expect(() => readSubscribeOptions({ shared: 1, durable: null })).toThrow("needs a name");
  expect(() => readSubscribeOptions({ shared: true, durable: "a", from: "latest" })).toThrow("has no order");
});
