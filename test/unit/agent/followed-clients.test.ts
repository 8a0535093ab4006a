import { expect, test } from "vitest";
import { FollowedClients } from "../../../src/agent/follow/followed-clients.ts";
import type { FlowState } from "../../../src/flow/flow.ts";
import { ip } from "../dataplane/agent-states.ts";

const client = ip("198.51.100.2");
const flow = (peerPort: number, state: FlowState) => ({
  key: { address: ip("203.0.113.10"), protocol: "tcp" as const, peer: client, peerPort, port: 21 },
  state,
});

test("a client stays in the set as long as it has a connection, and for the time of grace after the last one", () => {
  const clients = new FollowedClients("clients_5", 30_000);
  expect(clients.change([flow(1, "open"), flow(2, "half-open")])).toMatch(
    /add element .* clients_5 \{ 198.51.100.2 \}\n$/,
  );
  expect(clients.change([flow(2, "open"), flow(3, "open"), flow(1, "closed"), flow(3, "closed")])).toBe("");
  expect(clients.change([flow(2, "closed")])).toMatch(/\{ 198.51.100.2 timeout 30s \}\n$/);
  expect(clients.change([flow(4, "open")])).toMatch(/\{ 198.51.100.2 \}\n$/);
});

test("a client that only an earlier run of the agent knew expires, too", () => {
  expect(new FollowedClients("clients_5", 30_000).change([flow(1, "closed")])).toMatch(/timeout 30s \}\n$/);
});
