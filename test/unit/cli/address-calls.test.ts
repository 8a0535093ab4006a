/** What a command about many addresses prints while it runs, and when it is interrupted. */
import { expect, test, vi } from "vitest";
import { callForEach } from "../../../services/cli/address-calls.ts";
import { addressListArgument, asRanges } from "../../../services/cli/address-list.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

/** Each call takes 1.5 s. That for 10.0.1.2 then fails. */
async function adding(range: string) {
  const [clock, interruption] = [new SimulatedClock(), new AbortController()];
  const [notes, begun, shown]: [string[], string[], string[]] = [[], [], []];
  const terminal = { ...processTerminal({}), note: (text: string) => void notes.push(text) };
  const shell = createShell(terminal, {}, clock, interruption.signal);
  const ended = callForEach(shell, { endpoint: "unix:/unused" }, addressListArgument(range), {
    participle: "added",
    undo: "baton addresses rm",
    async call(_coordinators, address) {
      begun.push(address);
      await clock.sleep(1_500, new AbortController().signal);
      if (address === "10.0.1.2") throw new Error("it exists");
      return address;
    },
    show: (results) => void shown.push(...results),
  });
  await vi.waitUntil(() => begun.length > 0, { timeout: 30_000 });
  return { clock, interruption, notes, begun, shown, ended };
}

test("a long command shows its progress, and a short one does not", async () => {
  const long = await adding("10.0.1.1-10.0.1.30");
  await long.clock.advance(7_400);
  expect(long.notes).toEqual([
    "5 of 30 addresses added, 1 failed.",
    "23 of 30 addresses added, 1 failed. About 2.0 s left.",
  ]);
  await long.clock.advance(100);
  expect(await long.ended).toBe(1);
  const short = await adding("10.0.1.3-10.0.1.8");
  await short.clock.advance(1_500);
  expect([await short.ended, short.notes]).toEqual([0, []]);
});

test("an interrupted command awaits its open calls, and offers to undo exactly those that have succeeded", async () => {
  const { clock, interruption, notes, begun, shown, ended } = await adding("10.0.1.1-10.0.1.200");
  await clock.advance(1_600);
  interruption.abort();
  await clock.advance(1_400);
  expect([await ended, begun.length, shown.length]).toEqual([130, 12, 11]);
  expect(notes.slice(-3)).toEqual([
    "baton: 10.0.1.2: it exists",
    "baton: the command has succeeded for 11 of 200 addresses, and was not tried for 10.0.1.13-10.0.1.200",
    "To undo what it has added:  baton addresses rm --endpoint unix:/unused 10.0.1.1 10.0.1.3-10.0.1.12",
  ]);
});

test("neighbouring addresses become ranges, in each family", () => {
  const addresses = addressListArgument("2001:db8::1:0 10.0.2.0 10.0.1.255 2001:db8::ffff 10.0.2.2");
  expect(asRanges(addresses)).toEqual(["10.0.1.255-10.0.2.0", "10.0.2.2", "2001:db8::ffff-2001:db8::1:0"]);
});
