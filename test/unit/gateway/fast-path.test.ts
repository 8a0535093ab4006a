import { pino } from "pino";
import { expect, test } from "vitest";
import { FastPath } from "../../../src/gateway/fast-path.ts";
import { gatewayTable } from "../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { fastHost } from "../host/dataplane/gateway-fast-hosts.ts";
import { after, before, devices } from "../host/dataplane/gateway-states.ts";

test("a kernel that refuses the fast path is asked again only after a minute, and flips don't mention the table", () => {
  const logged: string[] = [];
  const log = pino({}, { write: (line: string) => void logged.push(JSON.parse(line).msg) });
  const main = gatewayTable(devices, before, new Set());
  let tries = 0;
  const refuse = (): string => {
    tries++;
    return "No such file or directory";
  };
  const fastPath = new FastPath({ current: () => fastHost }, { replace: refuse, changeMaps: refuse }, log);
  for (const nowMs of [0, 100, 59_000]) fastPath.keep(main, nowMs);
  expect(tries).toBe(1);
  expect(fastPath.obstacles.get(4)?.kind).toBe("refused");
  expect(fastPath.change(gatewayTable(devices, after, new Set()), () => true)).toBe(true);
  for (const nowMs of [60_000, 60_100]) fastPath.keep(main, nowMs);
  expect(tries).toBe(2);
  expect(logged).toEqual([expect.stringMatching(/^IPv4 packets take the normal way: .*nft_fwd_netdev \(No such file/)]);
});
