import { describe, expect, it } from "vitest";
import type { ConntrackRecord } from "../../../../src/core/flow/observe.ts";
import { withoutSuperseded } from "../../../../src/core/flow/superseded.ts";

const event = (tcpState: string | undefined, more = {}) =>
  ({ event: "update", id: 1, mark: 0, original: { sourcePort: 1 }, tcpState, ...more }) as ConntrackRecord;
const states = (...records: ConntrackRecord[]) => withoutSuperseded(records).records.map(({ tcpState }) => tcpState);

describe("a batch of connection events", () => {
  it("keeps the end of a short connection, and names it as brief", () => {
    const events = [event("SYN_SENT", { event: "new" }), event("ESTABLISHED"), event("FIN_WAIT"), event("TIME_WAIT")];
    expect(withoutSuperseded(events)).toEqual({ records: [events[3]], brief: new Map([[events[3], events[0]]]) });
  });

  it.each([
    ["is still open", "SYN_SENT", event("FIN_WAIT")],
    ["was picked up", "ESTABLISHED", event("CLOSE")],
    ["has the id of one that ends", "SYN_SENT", event("CLOSE", { original: { sourcePort: 2 } })],
  ])("keeps the beginning of a connection that %s", (_what, state, later) => {
    const records = [event(state, { event: "new" }), later];
    expect(withoutSuperseded(records)).toEqual({ records, brief: new Map() });
  });

  it("keeps the FIN of an entry that began in the middle", () => {
    expect(states(event("FIN_WAIT", { isPickedUp: true }), event("CLOSE"))).toEqual(["FIN_WAIT", "CLOSE"]);
  });

  it("keeps an end before the same entry opens again", () => {
    expect(states(event("CLOSE"), event("ESTABLISHED"))).toEqual(["CLOSE", "ESTABLISHED"]);
  });

  it("keeps the beginning of a connection for which the kernel uses an ended entry again", () => {
    const again = [event("ESTABLISHED"), event("FIN_WAIT"), event("TIME_WAIT")];
    const reset = [event("SYN_SENT", { event: "new" }), event("ESTABLISHED"), event("CLOSE")];
    expect(states(...again)).toEqual(["ESTABLISHED", "TIME_WAIT"]);
    expect(states(...reset, ...again)).toEqual(["CLOSE", "ESTABLISHED", "TIME_WAIT"]);
  });

  it.each([
    ["of another entry", event("CLOSE", { id: 2 })],
    ["of another entry with the same id", event("CLOSE", { original: { sourcePort: 2 } })],
    ["with another mark", event("CLOSE", { mark: 1 })],
    ["without a state", event(undefined)],
    ["that removes the entry", event("ESTABLISHED", { event: "destroy" })],
  ])("keeps a state before an event %s", (_what, later) => {
    const created = event("SYN_SENT", { event: "new" });
    expect(states(created, event("ESTABLISHED"), later)).toEqual(["SYN_SENT", "ESTABLISHED", later.tcpState]);
  });
});

it.each([
  [
    ["ESTABLISHED", "CLOSE"],
    ["SYN_SENT", "ESTABLISHED", "CLOSE"],
  ],
  [["ESTABLISHED", "FIN_WAIT", "CLOSE"], ["CLOSE"]],
])("if a socket outlasts a SYN and %j, a batch keeps %j", (later, kept) => {
  const events = [event("SYN_SENT", { event: "new" }), ...later.map((state) => event(state))];
  expect(withoutSuperseded(events, () => true).records.map(({ tcpState }) => tcpState)).toEqual(kept);
});

it.each([
  ["a SYN at a used entry", event("SYN_SENT"), event("CLOSE")],
  ["an entry's creation", event("FIN_WAIT", { event: "new" }), event("CLOSE")],
  ["a FIN before the next handshake", event("FIN_WAIT"), event("ESTABLISHED")],
  ["a FIN before the entry's removal", event("FIN_WAIT"), event("FIN_WAIT", { event: "destroy" })],
])("a batch keeps %s", (_, ...events) => {
  expect(withoutSuperseded(events).records).toEqual(events);
});
