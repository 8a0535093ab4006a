import { expect, it } from "vitest";
import {
  listAddresses,
  settingTexts,
  updateOf,
  updateWords,
  usualEdge,
} from "../../../services/console/model/addresses.ts";
import { address, tablesOf } from "./rows.ts";

it.each([
  [{}, ""],
  [{ standbys: " ", checks: "", group: "" }, "--no-standby --no-check --no-group"],
  [{ standbys: "b c,d," }, "--standby b,c,d"],
  [{ standbys: " web-* " }, "--standby-prefix web-"],
  [{ checks: "ready,live, http:80/a,b,tcp:1" }, "--check ready --check live --check http:80/a,b --check tcp:1"],
])("changes only the settings that were edited: %o", (edits, words) => {
  const before = settingTexts({ group: "web", standbys: ["a"], checks: ["tcp:80"] });
  expect(updateWords(updateOf(before, { ...before, ...edits })).join(" ")).toBe(words);
});

it("shows a standby prefix in place of its names, so that saving another setting keeps it", () => {
  const before = settingTexts({ standbyPrefix: "web-", standbys: ["web-a"] });
  expect([before.standbys, updateOf(before, { ...before, group: "g" })]).toEqual(["web-*", { group: "g" }]);
});

it("lists a standby that has taken an address as its holder", () => {
  const tables = tablesOf(
    [],
    [address("10.0.0.10", "a", { takenBy: "b", standbys: ["b", "c"] }), address("10.0.0.9", "a")],
  );
  expect(listAddresses(tables)).toMatchObject([{ holders: ["a"] }, { holders: ["b"], standbys: ["c"] }]);
});

it("proposes the edge in use, and the LAN in a new cluster without gateways", () => {
  expect(usualEdge(tablesOf([], [address("10.0.0.9", "a", { edge: { name: "aws", onHost: false } })]))).toBe("aws");
  expect(usualEdge(tablesOf([], []))).toBe("lan");
});
