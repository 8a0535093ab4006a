import { expect, test } from "vitest";
import { type Affinity, FollowedClients } from "../../../src/agent/follow/followed-clients.ts";
import type { FlowState } from "../../../src/core/flow/flow.ts";
import type { Port } from "../../../src/core/flow/port.ts";
import { renderElementChanges } from "../../../src/host/dataplane/agent/elements.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const client = ip("198.51.100.2");
const flow = (peerPort: number, state: FlowState) => ({
  key: { address: ip("203.0.113.10"), protocol: "tcp" as const, peer: client, peerPort, port: 21 },
  state,
});

/** The changes as commands for nft. */
function commandsFor(affinity: Affinity): { change(flows: Parameters<FollowedClients["change"]>[0]): string } {
  const clients = new FollowedClients("clients_5", affinity);
  const placeOf = () => ({ set: "clients_p1", own: ip("10.77.0.12") });
  return { change: (flows) => renderElementChanges(clients.change(flows), placeOf) };
}

test("a client stays in the set as long as it has a connection, and for the time of grace after the last one", () => {
  const clients = commandsFor({ graceMs: 30_000 });
  expect(clients.change([flow(1, "open"), flow(2, "half-open")])).toMatch(
    /add element .* clients_p1 \{ 10.77.0.12 \. 198.51.100.2 \}\n$/,
  );
  expect(clients.change([flow(2, "open"), flow(3, "open"), flow(1, "closed"), flow(3, "closed")])).toBe("");
  expect(clients.change([flow(2, "closed")])).toMatch(/\{ 10.77.0.12 \. 198.51.100.2 timeout 30s \}\n$/);
  expect(clients.change([flow(4, "open")])).toMatch(/\{ 10.77.0.12 \. 198.51.100.2 \}\n$/);
});

test("a client that only an earlier run of the agent knew expires, too", () => {
  expect(commandsFor({ graceMs: 30_000 }).change([flow(1, "closed")])).toMatch(/timeout 30s \}\n$/);
});

const datagrams = (port: number, state: FlowState) => ({
  key: { ...flow(1, state).key, protocol: "udp" as const, port },
  state,
});

test("a UDP flow keeps its client in the set after a TCP connection with the same ports has ended", () => {
  const clients = commandsFor({ graceMs: 30_000 });
  expect(clients.change([datagrams(21, "open")])).toMatch(/\{ 10.77.0.12 \. 198.51.100.2 \}\n$/);
  expect(clients.change([flow(1, "open"), flow(1, "closed")])).toBe("");
  expect(clients.change([datagrams(21, "closed")])).toMatch(/timeout 30s \}\n$/);
});

test("a flow gives no affinity if its UDP port moves at once, or if its port is no part of the remap", () => {
  const change = (affinity: Omit<Affinity, "graceMs">, port: number) =>
    commandsFor({ graceMs: 30_000, ...affinity }).change([datagrams(port, "open")]);
  const udp = { flows: "move", exceptPorts: [5_060], idleMs: 1_000 } as const;
  const moving = { kind: "only", ports: ["udp/5060" as Port] } as const;
  expect([change({}, 53), change({ udp }, 123), change({ moving }, 123)]).toEqual(["", "", ""]);
  for (const affinity of [{}, { udp }, { moving }]) expect(change(affinity, 5_060)).toContain(client);
});
