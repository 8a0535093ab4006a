import { expect, test } from "vitest";
import { conntrackEventFilter } from "../../../../src/host/kernel/conntrack/conntrack-filter.ts";

const bytes = conntrackEventFilter();
const instructions = Array.from({ length: bytes.length / 8 }, (_, index) => {
  const view = new DataView(bytes.buffer, index * 8, 8);
  return { code: view.getUint16(0, true), yes: view.getUint8(2), no: view.getUint8(3), value: view.getUint32(4, true) };
});

/**
 * Executes the program on the properties of a message instead of its bytes. The address of a load determines the loaded
 * value.
 */
function accepts(message: {
  subtype: number;
  created: boolean;
  state: number | undefined;
  counters?: number;
  isUnanswered?: boolean;
}): boolean {
  const found = message.state === undefined ? 0 : 100;
  const loaded = new Map([
    [0xffff_f00c, found],
    [0xffff_f010, found],
    [4, message.subtype],
    [7, message.created ? 0x04 : 0x01],
  ]);
  let accumulator = 0;
  for (let at = 0; at < instructions.length; at++) {
    const { code, yes, no, value } = instructions[at] ?? { code: 0x06, yes: 0, no: 0, value: 0 };
    // The attribute 9 has counters.
    if (code === 0x01 && value === 9) loaded.set(0xffff_f00c, message.counters ?? 0);
    if (code === 0x30) accumulator = loaded.get(value) ?? 0;
    else if (code === 0x50 && value === 7) accumulator = message.isUnanswered ? 0x08 : 0x0e;
    else if (code === 0x50) accumulator = message.state ?? 0;
    else if (code === 0x15) at += accumulator === value ? yes : no;
    else if (code === 0x45) at += (accumulator & value) !== 0 ? yes : no;
    else if (code === 0x06) return value !== 0;
  }
  throw new Error("the program has ended without a result");
}

const states = [
  "NONE",
  "SYN_SENT",
  "SYN_RECV",
  "ESTABLISHED",
  "FIN_WAIT",
  "CLOSE_WAIT",
  "LAST_ACK",
  "TIME_WAIT",
  "CLOSE",
];
const passing = (message: { subtype: number; created: boolean; counters?: number }): (string | undefined)[] =>
  states.filter((_, state) => accepts({ ...message, state }));

test("accepts every new entry", () => {
  expect(passing({ subtype: 0, created: true })).toEqual(states);
});

test("accepts only updates that change a flow's state in baton", () => {
  const accepted = ["NONE", "SYN_SENT", "ESTABLISHED", "FIN_WAIT", "TIME_WAIT", "CLOSE"];
  expect(passing({ subtype: 0, created: false })).toEqual(accepted);
});

test("accepts the removal of an entry only if no earlier event has reported the end of its connection", () => {
  const accepted = ["NONE", "SYN_SENT", "SYN_RECV", "ESTABLISHED", "FIN_WAIT", "CLOSE_WAIT", "LAST_ACK"];
  expect(passing({ subtype: 2, created: false })).toEqual(accepted);
});

test("accepts the removal of an entry whose first answer was a reset", () => {
  expect(accepts({ subtype: 2, created: false, state: states.indexOf("CLOSE"), isUnanswered: true })).toBe(true);
});

test("accepts every event without a TCP state", () => {
  for (const subtype of [0, 2]) expect(accepts({ subtype, created: false, state: undefined })).toBe(true);
});

test("accepts every removal that has counters", () => {
  expect(passing({ subtype: 2, created: false, counters: 100 })).toEqual(states);
});
