import { expect, test, vi } from "vitest";
import { OwnConnections } from "../../../src/agent/follow/own-connections.ts";
import type { ElementChange } from "../../../src/host/dataplane/agent/elements.ts";
import { renderElementChanges } from "../../../src/host/dataplane/agent/elements.ts";
import { agentState, ip, plain } from "../host/dataplane/agent-states.ts";

test("one listing of the listeners gives each address its bound ports, and removes those that the kernel still has", () => {
  const [bound, other] = [ip("10.77.0.11"), ip("10.77.0.12")];
  const keysOf = (set: string) => (set === "bound_10_77_0_12" ? [Uint8Array.of(0x1f, 0x90, 0, 0)] : []);
  const kernel = { changeElements: vi.fn<(changes: readonly ElementChange[]) => void>(), changeSets: vi.fn(), keysOf };
  const boundPorts = vi.fn(() => new Map([[bound, [80, 443]]]));
  const addresses = [bound, other].map((own) => ({ ...plain, private: own }));
  const own = new OwnConnections({ kernel, boundPorts, sockets: () => [], sweepEntries: () => [] });
  own.syncBoundPorts(agentState(addresses, []));
  expect(boundPorts).toHaveBeenCalledOnce();
  const placeOf = (name: string) => ({ set: "bound_p1", own: name === "bound_10_77_0_11" ? bound : other });
  const all = "{ 10.77.0.11 . 80, 10.77.0.11 . 443, 10.77.0.12 . 8080 }";
  expect(
    kernel.changeElements.mock.calls.map(([changes]) => renderElementChanges(changes, placeOf).split("\n")),
  ).toEqual([
    [
      `add element inet baton bound_p1 ${all}`,
      `delete element inet baton bound_p1 ${all}`,
      "add element inet baton bound_p1 { 10.77.0.11 . 80, 10.77.0.11 . 443 }",
      "",
    ],
  ]);
});
