import { expect, test } from "vitest";
import { HeldPackets } from "../../../../src/host/dataplane/diagnosis/held-packets.ts";

test("packets are held back if several have entered since the last one left", () => {
  const held = new HeldPackets();
  const readings = [
    [10n, 8n, false],
    [12n, 8n, false],
    [13n, 8n, true],
    [14n, 9n, false],
    [16n, 9n, false],
    [17n, 9n, true],
    [0n, 0n, false],
  ] as const;
  for (const [entered, left, expected] of readings) expect(held.areHeld({ entered, left })).toBe(expected);
});

test("packets are no longer reported as held back after 60 readings without a new one", () => {
  const held = new HeldPackets();
  held.areHeld({ entered: 0n, left: 0n });
  const readings = Array.from({ length: 61 }, () => held.areHeld({ entered: 3n, left: 0n }));
  expect(readings).toEqual([...Array.from({ length: 60 }, () => true), false]);
  expect(held.areHeld({ entered: 6n, left: 0n })).toBe(true);
});
