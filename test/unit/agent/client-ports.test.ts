import { expect, it } from "vitest";
import { ClientPorts, flowsPerUpdate, memoryMs } from "../../../src/agent/checks/client-ports.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Flow, FlowKey } from "../../../src/core/flow/flow.ts";
import type { ListenerFacts } from "../../../src/core/serving/server-ports.ts";

const [address, own, peer] = ["192.0.2.1", "10.0.0.1", "198.51.100.7"] as [IpAddress, IpAddress, IpAddress];
const key: FlowKey = { address, protocol: "tcp", port: 50_051, peer, peerPort: 40_000 };
const flow: Flow = { key, owner: "vm-a", state: "open", openedAtMs: 0, generation: 1n };
const both = (["tcp", "udp"] as const).map(
  (protocol): ListenerFacts => ({ protocol, port: key.port, address: own, via: "socket" }),
);
const found = [["tcp/50051", [own]]];

class Host {
  flows: Flow[] = [];
  nowMs = 0;
  readonly ports = new ClientPorts({ flowsOf: () => this.flows, clock: { monotonicMs: () => this.nowMs } });

  update(listeners: readonly ListenerFacts[] = both): unknown[] {
    return [...this.ports.update([{ address, destination: { address: own, isPublic: false } }], () => listeners)];
  }
}

it("remembers a port for an hour after its last client, unless its listener closes (R27)", () => {
  const [quiet, closed] = [new Host(), new Host()];
  for (const host of [quiet, closed]) {
    host.flows = [flow];
    host.update();
    host.flows = [];
    host.nowMs = memoryMs - 1;
    expect(host.update()).toEqual(found);
  }
  quiet.nowMs++;
  expect([quiet.update(), closed.update(both.slice(1))]).toEqual([[], []]);
});

it("takes neither a handshake nor the host's own questions for clients", () => {
  const host = new Host();
  host.flows = [
    { ...flow, state: "half-open" },
    { ...flow, key: { ...key, protocol: "udp" }, direction: "out" },
    { ...flow, key: { ...key, protocol: "udp", peerPort: 53 } },
  ];
  expect(host.update()).toEqual([]);
});

it("counts three short connections within a minute, each of them once", () => {
  const host = new Host();
  host.update();
  host.ports.onEnded(key);
  host.nowMs = 60_000;
  for (const peerPort of [1, 2, 2]) host.ports.onEnded({ ...key, peerPort });
  expect(host.update()).toEqual([]);
  host.ports.onEnded({ ...key, peerPort: 3 });
  expect(host.update()).toEqual(found);
});

it("counts the short connections that have ended before a server was first listed", () => {
  const host = new Host();
  host.update([]);
  for (const peerPort of [1, 2, 3]) host.ports.onEnded({ ...key, peerPort });
  expect(host.update()).toEqual(found);
});

it("reads a large table in several updates", () => {
  const host = new Host();
  host.flows = [...new Array<Flow>(flowsPerUpdate).fill({ ...flow, key: { ...key, port: 443 } }), flow];
  expect([host.update(), host.update()]).toEqual([[], found]);
});
