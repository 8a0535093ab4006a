import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { type Port, partsOfPort } from "../../../../src/core/flow/port.ts";
import type { Listener } from "../../../../src/core/node/status.ts";
import { servedPorts } from "../../../../src/core/serving/judge.ts";
import {
  type ListenerFacts,
  needsClientsAmong,
  querySocketsAmong,
  withClients,
} from "../../../../src/core/serving/server-ports.ts";

const [any, address, other] = ["0.0.0.0", "10.0.1.100", "10.0.1.101"] as [IpAddress, IpAddress, IpAddress];

function at(port: Port, more: Partial<ListenerFacts> = {}): ListenerFacts {
  const { protocol, number } = partsOfPort(port);
  return { protocol, port: number, address: any, via: "socket", ...more };
}

describe("the ports that matter (R27)", () => {
  it.each([
    ["a web server", at("tcp/8443"), false, false],
    ["QUIC beside it", at("udp/8443"), false, false],
    ["a low UDP port", at("udp/9842"), false, true],
    ["a DNS server's query from a low port", at("udp/9842", { isQuery: true }), true, true],
    ["gRPC or rpc.statd", at("tcp/50051"), true, true],
    ["WireGuard or a resolver", at("udp/51820"), true, true],
    ["a published high port", at("tcp/50051", { via: "dnat" }), false, false],
    ["a broker above the default range", at("tcp/61616"), false, true],
    ["a tunnel of baton", at("udp/61001"), true, true],
    ["a DHCP client", at("udp/68"), true, true],
    ["passive FTP at a low port", at("tcp/10090", { address, backlog: 1 }), true, true],
    ["a simple server", at("tcp/10090", { backlog: 1 }), false, false],
  ])("tells whether %s needs clients, with the default range and a widened one", (_, listener, usual, widened) => {
    const within = (first: number, last: number): boolean =>
      needsClientsAmong([at("tcp/8443"), listener], (_, port) => port >= first && port <= last)(listener);
    expect([within(32_768, 60_999), within(1_024, 65_000)]).toEqual([usual, widened]);
  });

  it.each([
    ["a query", {}, true],
    ["another service's socket", { cgroup: 8n }, false],
    ["a listener that the server has opened as root", { uid: 0 }, false],
    ["a socket at one address", { isWildcard: false }, false],
    ["a well-known port", { localPort: 853 }, false],
  ])("tells the queries of a DNS server from its listeners: %s", (_, difference, isQuery) => {
    const dns = { localPort: 53, isWildcard: true, uid: 0, cgroup: 7n };
    const socket = { ...dns, localPort: 6_892, uid: 999, ...difference };
    expect([querySocketsAmong([dns, socket]), querySocketsAmong([socket])]).toEqual([isQuery ? [socket] : [], []]);
  });

  it.each([
    ["one lasting connection", at("tcp/50051"), 1, 0, 1],
    ["short connections", at("tcp/50051"), 0, 3, 1],
    ["two scans", at("tcp/50051"), 0, 2, 0],
    ["one transfer of FTP", at("tcp/50051", { backlog: 1 }), 1, 0, 0],
    ["two connections at a short queue", at("tcp/50051", { backlog: 1 }), 2, 0, 1],
    ["one UDP flow", at("udp/51820"), 1, 0, 1],
    ["no UDP flow", at("udp/51820"), 0, 0, 0],
  ])("judges %s", (_, listener, open, ended, servers) => {
    expect(withClients([{ listener, open, ended }])).toHaveLength(servers);
  });

  it("tells a UDP server from the sockets of calls", () => {
    const all = [1, 2, 3].map((open) => ({ listener: at(`udp/${50_000 + open}`), open, ended: 0 }));
    expect(withClients(all)).toEqual(all.slice(2));
    expect(withClients(all.slice(0, 2))).toHaveLength(2);
  });

  it("follows an agent's report, and the port's number if the report says nothing", () => {
    const listeners: Listener[] = [
      { port: "tcp/80", address: any },
      { port: "tcp/40000", address: any },
      { port: "tcp/40001", address: any, needsClients: false },
      { port: "tcp/50051", address: any, clientsAt: [address] },
      { port: "tcp/50052", address: any, clientsAt: [other] },
      { port: "udp/9842", address: any, needsClients: true },
    ];
    expect(servedPorts({ listeners }, { address, isPublic: true })).toEqual(["tcp/80", "tcp/40001", "tcp/50051"]);
  });
});
