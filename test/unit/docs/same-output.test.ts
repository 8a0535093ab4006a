/** What may differ between the output in a page and the real one. */
import { expect, it } from "vitest";
import { isSameOutput } from "../../walkthrough/same-output.ts";

it.each([
  ["took 850 ms", "took 4m10s"],
  ["took 1.2 s.", "took 3 ms."],
  ["2026-01-31T12:00:00.120Z opened", "2027-02-01 09:10:11 opened"],
  ["1 connection kept, 1 address", "1,200 connections kept, 2 addresses"],
  ["tcp  10.0.1.2:40000   12 B", "tcp 10.0.1.2:51234 1.20 kB"],
  ["remap rmjx1k2ab-0123456789", "remap rmjx9zzzz-abcdef0123"],
  ["a\n...\nd", "a\nb\n\nc\nd"],
  ["version 2.9.10", "version 2.15.1"],
  ["...\na\n...", "a"],
  ["join baton1.…", "join baton1.secret"],
])("%j in a page matches the output %j", (shown, printed) => {
  expect(isSameOutput(shown, printed)).toBe(true);
});

it.each([
  ["lb1", "lb2"],
  ["at 10.0.1.11", "at 10.0.1.12"],
  ["tcp/443", "tcp/80"],
  ["1 connection kept", "1 connection cut"],
  ["a", "a\nb"],
  ["b\n...\na", "a\nb"],
  ["a … c", "a\nc"],
  ["a.c", "abc"],
  ["", "a"],
])("%j in a page does not match the output %j", (shown, printed) => {
  expect(isSameOutput(shown, printed)).toBe(false);
});
