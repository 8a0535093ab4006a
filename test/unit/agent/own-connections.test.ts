import { expect, test, vi } from "vitest";
import { OwnConnections } from "../../../src/agent/follow/own-connections.ts";
import { setBoundPorts } from "../../../src/host/dataplane/agent/elements.ts";
import { agentState, ip, plain } from "../host/dataplane/agent-states.ts";

test("one listing of the listeners gives each address its bound ports", () => {
  const [bound, other] = [ip("10.77.0.11"), ip("10.77.0.12")];
  const kernel = { run: vi.fn(), changeSets: vi.fn() };
  const boundPorts = vi.fn(() => new Map([[bound, [80, 443]]]));
  const addresses = [bound, other].map((own) => ({ ...plain, private: own }));
  const own = new OwnConnections({ kernel, boundPorts, sockets: () => [], sweepEntries: () => [] });
  own.syncBoundPorts(agentState(addresses, []));
  expect(boundPorts).toHaveBeenCalledOnce();
  expect(kernel.run.mock.calls).toEqual([[setBoundPorts(bound, [80, 443]) + setBoundPorts(other, [])]]);
});
