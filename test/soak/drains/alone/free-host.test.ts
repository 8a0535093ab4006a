/** How soon a host with only busy keep-alive clients is free. */
import { expect, it } from "vitest";
import { ProxyHosts } from "../../../system/keep-alive/proxy-hosts.ts";

it.each(["pair", "cluster"] as const)("the host of a %s is free within 15 s of `baton drain`", async (way) => {
  await using hosts = await ProxyHosts.start(way, "free");
  const { source, target } = hosts.site;
  await Promise.all([hosts.startProxy(source), hosts.startProxy(target), hosts.addHook(source)]);
  const busy = hosts.clients("pool", "http2");
  await busy.untilServedBy(source, 40);
  const beganMs = performance.now();
  await hosts.succeed("drain", source);
  const tookMs = Math.round(performance.now() - beganMs);
  console.log(`The host of a ${way} was free after ${tookMs} ms.`);
  await busy.untilServedBy(target, 40);
  expect(busy.failures).toEqual([]);
  expect(tookMs).toBeLessThan(15_000);
});
