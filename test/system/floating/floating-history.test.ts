/** The gentle end of a floating address's drain, and what the commands say about it. */
import { expect, it } from "vitest";
import { Lan } from "./lan.ts";
import { withinMs } from "./site.ts";

const patiently = { timeout: withinMs, interval: 200 };

it("closes idle connections, spreads the cut, and reports what the clients saw", { timeout: 180_000 }, async () => {
  await using lan = new Lan(4);
  const baton = (host: string, ...args: string[]) =>
    lan.run(host, "env", `BATON_DIRECTORY=${lan.directory(host)}`, "bin/baton", ...args);
  const json = async (host: string, ...args: string[]) => JSON.parse((await baton(host, ...args, "--json")).stdout);
  const history = (host: string) => expect.poll(() => json(host, "floating", "history"), patiently);
  const status = (host: string) => expect.poll(() => json(host, "status"), patiently);
  lan.move("lb1");
  await Promise.all([lan.install(), lan.serve("lb1")]);
  const client = lan.client("far");
  const resets = async (group: string) => (await client.report({ group })).kinds[0]?.failures["reset"] ?? 0;
  const common = { to: lan.address, kind: "echo", timeoutMs: withinMs } as const;
  await client.open({ ...common, group: "idle", count: 5 });
  await client.open({ ...common, group: "short", count: 3, intervalMs: 100 });
  await client.open({ ...common, group: "long", count: 20, intervalMs: 100 });

  const atHolder = await lan.floating("lb1", "wait", "--close-idle=1s", "--deadline=2s");
  expect(atHolder).toMatchObject({ code: 1, stderr: expect.stringContaining("still holds") });
  const flow = expect.objectContaining({ protocol: "tcp", peer: lan.at(2, 2), state: "open" });
  expect(await json("lb1", "flows", lan.address)).toEqual(Array(28).fill(flow));
  expect(await json("lb1", "flows")).toEqual(Array(28).fill(flow));
  expect(await baton("lb1", "flows", "--follow")).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("need a cluster"),
  });
  expect(await json("lb1", "status")).toMatchObject({ health: "healthy", floating: [{ connectionsHere: 28 }] });
  await status("lb2").toMatchObject({ health: "healthy" });
  expect(await baton("lb2", "flows", lan.address)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("10.0.1.11 may have further"),
  });

  lan.move("lb2");
  await history("lb1").toMatchObject([{ state: "draining", peer: lan.own("lb2"), remaining: 28 }]);
  await client.close("short");
  const idle = await lan.floating("lb1", "wait", "--close-idle=4s", "--deadline=3s");
  expect(idle.stdout).toMatch(/^Waiting for 25 connections of/);
  // The details describe the last count, which may follow the first resets.
  expect(idle.stdout).toMatch(/for (\d+) connections.*\nby port +tcp\/\d+: \1\nby network +10\.0\.2\.0\/24: \1$/m);
  await expect.poll(() => resets("idle"), patiently).toBe(5);
  expect(await resets("long")).toBe(0);

  await lan.kill("agent-lb1", "SIGKILL");
  const cutting = lan.floating("lb1", "wait", "--deadline=1s", "--on-deadline=cut", "--cut-over=8s", "--json");
  const seen = new Set<number>();
  await expect.poll(async () => seen.add(await resets("long")).has(20), patiently).toBe(true);
  expect(seen.size).toBeGreaterThan(5);
  expect((await cutting).stdout).toMatch(/"endsAt".*"free":true,"cut":20/s);
  expect((await lan.floating("lb1", "wait")).stdout).toMatch(
    /to 10.0.1.12 .*: 28 connections survived the move; then 3 closed by the client, 25 cut\./,
  );
  expect((await lan.floating("lb1", "history")).stdout).toMatch(/this host +10\.0\.1\.12 +28 +25 +0 +ended after/);
  await history("lb2").toMatchObject([{ state: "arrived", peer: lan.own("lb1"), letGo: 0 }]);

  lan.sh("lb2", `ip address del ${lan.address}/32 dev eth0`);
  await status("lb2").toMatchObject({
    health: "degraded",
    findings: expect.arrayContaining([expect.objectContaining({ id: "floating-unheld" })]),
  });
});
