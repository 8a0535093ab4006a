import { Registry } from "prom-client";
import { expect, it, vi } from "vitest";
import type { Health } from "../../../src/core/status/judge.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { type HealthSource, healthGauge } from "../../../src/runtime/health-gauge.ts";

function gauge(reuseMs: number) {
  const source = {
    role: vi.fn<HealthSource["role"]>(() => "leader"),
    judge: vi.fn<HealthSource["judge"]>(async () => "healthy"),
    log: { warn: vi.fn() },
  };
  const registry = new Registry();
  healthGauge(registry, { ...source, reuseMs, clock: systemClock });
  const scrape = async () => /^baton_health (\d)$/m.exec(await registry.metrics())?.[1];
  return { ...source, scrape };
}

it("judges only for a request, and has a number for each verdict", async () => {
  const { judge, scrape } = gauge(0);
  expect(judge).not.toHaveBeenCalled();
  judge.mockResolvedValueOnce("failing").mockResolvedValueOnce("degraded");
  expect([await scrape(), await scrape(), await scrape()]).toEqual(["2", "1", "0"]);
});

it("reuses a verdict until the service's role changes, and has no value while another service judges", async () => {
  const { role, judge, scrape } = gauge(3_600_000);
  expect(await scrape()).toBe("0");
  judge.mockResolvedValue("failing");
  expect(await scrape()).toBe("0");
  role.mockReturnValue("without a leader");
  expect(await scrape()).toBe("2");
  role.mockReturnValue(undefined);
  expect(await scrape()).toBeUndefined();
  expect(judge).toHaveBeenCalledTimes(2);
});

it("serves the earlier verdict while a judgement is slow, and begins no second one", async () => {
  const { judge, scrape } = gauge(0);
  await scrape();
  const slow = Promise.withResolvers<Health>();
  judge.mockReturnValue(slow.promise);
  expect([await scrape(), await scrape()]).toEqual(["0", "0"]);
  expect(judge).toHaveBeenCalledTimes(2);
  slow.resolve("degraded");
  await expect.poll(scrape).toBe("1");
});

it("does not stay healthy if it can't judge", async () => {
  const { judge, scrape, log } = gauge(0);
  await scrape();
  judge.mockRejectedValue(new Error("no netlink socket"));
  expect(await scrape()).toBe("2");
  expect(log.warn).toHaveBeenCalledOnce();
});
