import { describe, expect, it } from "vitest";
import type { Port } from "../../../../src/core/flow/port.ts";
import { destinationOf, judge, servedPorts, shortfallOf, verdictAt } from "../../../../src/core/serving/judge.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";
import { hostWith } from "./hosts.ts";

const onLan = destinationOf(ip("10.0.1.100"), ip("10.0.1.12"), { onHost: true });
const translated = destinationOf(ip("203.0.113.10"), ip("10.0.1.12"), undefined);

describe("the verdict about one port (R27)", () => {
  it.each([
    ["tcp/80 0.0.0.0", "serves", "serves"],
    ["tcp/80 10.0.1.100", "serves", "lacking"],
    ["tcp/80 10.0.1.12", "lacking", "serves"],
    ["tcp/80 203.0.113.10", "lacking", "lacking"],
    ["tcp/80 ::", "lacking", "lacking"],
    ["udp/80 0.0.0.0", "lacking", "lacking"],
    ["tcp/0 10.0.1.100", "serves", "lacking"],
  ])("a listener at %s: %s on a LAN, and %s behind an edge that translates", (listener, ...expected) => {
    expect([onLan, translated].map((at) => verdictAt(hostWith([listener]), at, "tcp/80"))).toEqual(expected);
  });

  it("accepts a server that binds the address late, but only where the host gets the address", () => {
    const host = hostWith([], ["udp/53"]);
    expect([onLan, translated].map((at) => verdictAt(host, at, "udp/53"))).toEqual(["late", "lacking"]);
  });

  it("does not take a missing report, or the report of an earlier version, for a missing server", () => {
    const { listeners = [] } = hostWith(["tcp/53 10.0.1.12"]);
    expect(judge({}, onLan, ["tcp/53"])).toEqual({ lacking: [], late: [], unknown: ["tcp/53"] });
    expect(judge({ listeners }, onLan, ["tcp/53", "tcp/80"])).toMatchObject({
      unknown: ["tcp/53"],
      lacking: ["tcp/80"],
    });
  });
});

it("an address's ports are those of servers that its clients reach (R27)", () => {
  const own = ["udp/68", "tcp/7400", "tcp/9466", "udp/47890", "tcp/40000"].map((port) => `${port} 0.0.0.0`);
  const host = hostWith([...own, "tcp/443 0.0.0.0", "tcp/443 ::", "tcp/4222 10.0.1.100", "tcp/25 10.0.1.12"]);
  expect(servedPorts(host, onLan)).toEqual(["tcp/443", "tcp/4222"]);
  expect(servedPorts(host, translated)).toEqual(["tcp/25", "tcp/443"]);
  expect(servedPorts({}, onLan)).toBeUndefined();
});

it("ranks a missing well-known port worst, and a late or unknown one between a served and a missing one", () => {
  const of = (lacking: Port[], unsure: Port[] = []) => shortfallOf({ lacking, late: unsure, unknown: unsure });
  const ranks = [of([]), of([], ["tcp/53", "udp/53"]), of(["tcp/9100"]), of(["tcp/9100", "tcp/9200"]), of(["tcp/80"])];
  expect([...new Set(ranks)].sort((a, b) => a - b)).toEqual(ranks);
});
