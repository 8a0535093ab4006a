import { expect, test } from "vitest";
import { countSynCookies, SynCookies } from "../../../src/host/kernel/syn-cookies.ts";

test("the count of SYN cookies includes those of synproxy", () => {
  const netstat = "TcpExt: SyncookiesSent SyncookiesRecv\nTcpExt: 7 5\nIpExt: InNoRoutes\nIpExt: 9\n";
  const synproxy =
    "entries\t\tsyn_received\tcookie_invalid\n00000000\t0000000a\t00000003\n00000000\t00000010\t00000000\n";
  expect(countSynCookies((file) => (file.endsWith("netstat") ? netstat : ""))).toBe(7);
  expect(countSynCookies((file) => (file.endsWith("netstat") ? netstat : synproxy))).toBe(33);
  expect(countSynCookies(() => "")).toBeUndefined();
  expect(countSynCookies()).toBeGreaterThanOrEqual(0);
});

test("SYN cookies are valid for two minutes after their count has changed, and while it is unknown (R4)", () => {
  let nowMs = 0;
  let sent: number | undefined;
  const cookies = new SynCookies({ monotonicMs: () => nowMs }, () => sent);
  const areValid = (atMs: number, count: number | undefined): boolean => {
    [nowMs, sent] = [atMs, count];
    return cookies.areValid(100);
  };
  expect([areValid(0, 0), areValid(99, 1), areValid(100, 1)]).toEqual([false, false, true]);
  expect([areValid(120_000, 1), areValid(120_100, 1)]).toEqual([true, false]);
  expect([areValid(200_000, undefined), areValid(400_000, undefined)]).toEqual([true, true]);
});
