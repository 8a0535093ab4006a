/** The upgrade of two proxies as users do it: each host in turn is drained without a deadline, switched off and resumed. */
import { expect, it } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { Clients } from "./program.ts";
import { ProxyHosts } from "./proxy-hosts.ts";

/** Eight connections of the pool ask in turn. */
const answersInRow = 40;

interface Lasting {
  readonly download: Clients;
  readonly session: Clients;
}

async function beginLasting(hosts: ProxyHosts, host: string): Promise<Lasting> {
  const download = hosts.clients("download");
  const session = hosts.clients("session");
  await Promise.all([download.untilServedBy(host), session.untilServedBy(host)]);
  return { download, session };
}

async function drainAndUpgrade(hosts: ProxyHosts, host: string, busy: Clients, lasting: Lasting): Promise<void> {
  const { site } = hosts;
  const { download, session } = lasting;
  const other = hosts.otherThan(host);
  await busy.untilServedBy(host, answersInRow);
  expect(hosts.hookRuns(host)).toBe(0);
  // Only the first host has a client at its own address.
  await using neighbour =
    host === site.source ? new Clients(site.inside(other), site.ownAddress(host), "idle") : undefined;
  await neighbour?.untilServedBy("connected");
  const drain = hosts.begin("drain", host);
  await drain.untilSaid(/The drainHook of .* has run\./);
  await Promise.all([busy.untilServedBy(other, answersInRow), session.untilServedBy(host)]);
  await session[Symbol.asyncDispose]();
  expect(drain.isRunning, drain.text).toBe(true);
  await hosts.finishDownloads(host);
  await download.untilSaid(/complete|failed/);
  expect(await drain.exitCode(), drain.text).toBe(0);
  expect(drain.text).not.toMatch(
    /[1-9]\d* (connections? (was|were) )?(cut|given up|reset|interrupted|ended when the server)/,
  );
  const named = /own addresses of .*?: (.*)\. baton does not wait.*You can switch it off now/s.exec(drain.text)?.[1];
  expect(named, drain.text).toEqual(neighbour && expect.stringMatching(/^[\w ]+ at tcp\/80 \(1 connection\)$/));
  await neighbour?.[Symbol.asyncDispose]();
  expect(download.lines).toEqual([`download ${host}`, "download complete"]);
  expect(session.lines.filter((line) => line !== `session ${host}`)).toEqual([]);
  expect(hosts.hookRuns(host)).toBe(1);

  await site.switchOff(host);
  await site.stopServers(host);
  await busy.untilServedBy(other, answersInRow);
  await site.switchOn(host);
  await Promise.all([hosts.startProxy(host), hosts.startUdpServer(host)]);
}

it.concurrent.each(["pair", ...inSoak("cluster")] as const)(
  "a %s with busy pools, HTTP/2, a download and a quiet UDP session is upgraded without a failed request (V32, V39)",
  { timeout: 900_000 },
  async (way) => {
    await using hosts = await ProxyHosts.start(way, "rolling");
    const { source: first, target: second } = hosts.site;
    for (const host of [first, second])
      await Promise.all([hosts.addHook(host), hosts.startProxy(host), hosts.startUdpServer(host)]);
    const busy = hosts.clients("pool", "http2");

    await drainAndUpgrade(hosts, first, busy, await beginLasting(hosts, first));
    // The resume leaves these clients at the second host. A cluster waits two minutes after a session's last datagram.
    const lasting = await beginLasting(hosts, second);
    await hosts.succeed("resume", first);
    await drainAndUpgrade(hosts, second, busy, lasting);
    await hosts.succeed("resume", second);

    await busy.untilServedBy(first, answersInRow);
    expect(busy.failures).toEqual([]);
    expect([first, second].map((host) => hosts.hookRuns(host))).toEqual([1, 1]);
  },
);
