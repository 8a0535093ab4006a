import { expect, test } from "vitest";
import { limitedTo, noEnds, withoutOwnResets } from "../../../../src/core/api/end-counts.ts";
import { endedParts } from "../../../../src/core/api/report.ts";

const seen = { closedByClient: 4, closedByServer: 3, resetByClient: 2, resetByServer: 1 };

test("baton's own resets count for neither end (R34)", () => {
  expect(withoutOwnResets(seen, 1)).toEqual({ ...seen, resetByServer: 0 });
  expect(withoutOwnResets(seen, 9)).toEqual({ ...seen, resetByClient: 0, resetByServer: 0 });
});

test("no more ends are reported than connections have ended, and half-closed ones are left out first (R34)", () => {
  expect(limitedTo(seen, 12)).toEqual(seen);
  expect(limitedTo(seen, 5)).toEqual({ ...seen, closedByClient: 0, closedByServer: 2 });
  expect(limitedTo(seen, -1)).toEqual(noEnds);
});

test.each([
  [{ closed: 0 }, ""],
  [{ closed: 3 }, "3 ended"],
  [{ closed: 3, ended: noEnds }, "3 ended"],
  [{ closed: 3, interrupted: 2 }, "2 ended when the server stopped, 1 ended otherwise"],
  [
    { closed: 12, interrupted: 1, ended: seen },
    "4 closed by the client, 3 closed by the server, 2 reset by the client, 1 reset by the server, 2 ended otherwise",
  ],
])("the words for %j name only what a kernel has shown", (flows, text) => {
  expect(
    endedParts(flows)
      .map((part) => part.join(" "))
      .join(", "),
  ).toBe(text);
});
