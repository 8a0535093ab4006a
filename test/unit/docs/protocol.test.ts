import { expect, test } from "vitest";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { isDead, isSilent } from "../../../src/host/dataplane/floating/liveness-rules.ts";
import { hops, reportFlags, roleNumbers, windows } from "../../../src/host/dataplane/floating/reports.ts";
import type { RuledPeer } from "../../../src/host/dataplane/floating/scope.ts";
import { type PeerSet, setsOfHost, setsOfIpvs, setsOfPeer } from "../../../src/host/dataplane/floating/sets.ts";
import { reportPort, tunnelAnswerMs } from "../../../src/host/dataplane/nft/peer-protocol.ts";
import { familyWords } from "../../../src/host/dataplane/nft/rule-family.ts";
import { pageAt } from "./pages.ts";

const { text } = pageAt("PROTOCOL.md");
const words = familyWords[4];
const sets = setsOfPeer(words, parseIpAddress("10.0.0.2") ?? expect.fail());

/** The cells of the table whose first column has this heading. */
function rowsUnder(heading: string) {
  const table = text.split("\n\n").find((block) => block.startsWith(`| ${heading} |`)) ?? "";
  const lines = table.replaceAll("`", "").split("\n").slice(2);
  return lines.map((line) => line.slice(2, -2).split(" | "));
}

test.each([
  ["code", hops],
  ["number", roleNumbers],
  ["bit", reportFlags],
  ["window", windows],
])("the page on the peers' protocol has every %s", (heading, numbers) => {
  expect(Object.fromEntries(rowsUnder(heading).map(([number, name]) => [name, Number(number)]))).toEqual(numbers);
});

test("the protocol gets no further code or set, unless a commit says why no existing one serves", () => {
  const counts = [hops, setsOfHost(words), sets, setsOfIpvs(words)].map((each) => Object.keys(each).length);
  expect(counts).toEqual([17, 19, 59, 4]);
  expect(text).toContain(
    `${counts[1]} sets for each address family, ${counts[2]} for each peer, and ${counts[3]} more`,
  );
});

test("the page names the sets by which the rules judge a peer, and their timeouts", () => {
  const peer = { sets } as RuledPeer;
  const rows = rowsUnder("set").map(([name, lasts]) => ({ set: sets[name as PeerSet], lasts }));
  const condition = rows.map(({ set }) => (set === sets.unanswered ? set.has : set.lacks));
  expect(isDead(words.daddr, peer)).toBe(condition.join(" "));
  expect(isSilent(peer)).toBe(`${sets.unanswered.has} ${sets.prompt.lacks}`);
  for (const { set, lasts } of rows)
    expect(lasts).toBe(set === sets.pausing ? "peerTimeoutMs" : `${set.timeoutMs / 1_000} s`);
  expect(text).toContain(`Behind a tunnel it lasts ${tunnelAnswerMs / 1_000} s`);
  expect(text).toContain(`to port ${reportPort} `);
  const expiries = [0, sets.prompt.timeoutMs, Math.max(sets.awaited.timeoutMs, sets.answering.timeoutMs)];
  expect(
    rowsUnder("time")
      .slice(0, 3)
      .map(([time]) => time),
  ).toEqual(expiries.map((ms) => `${ms / 1_000} s`));
});
