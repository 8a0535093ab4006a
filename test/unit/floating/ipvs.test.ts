/** Which entries of IPVS count as this host's connections. */
import { describe, expect, test } from "vitest";
import type { ConntrackRecord } from "../../../src/core/flow/observe.ts";
import {
  dependsOnHost,
  type IpvsFacts,
  recordOf,
  tcpElement,
  withIpvs,
} from "../../../src/floating/ipvs/connections.ts";
import { PartialCuts } from "../../../src/host/connections/partial-cuts.ts";
import { type IpvsConnection, parseIpvsConnections, parseIpvsServices } from "../../../src/host/kernel/ipvs.ts";
import type { TcpSocket } from "../../../src/host/kernel/sockets/sock-diag-codec.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const services = parseIpvsServices(`TCP  0A000164:0050 rr 
  -> 0A000132:0050      Route   1      0          0
  -> 0A00010B:0050      Route   1      0          0
  -> 0A000902:0050      Masq    0      0          0
`);
const facts: IpvsFacts = {
  services,
  localServers: new Set([ip("10.0.1.11")]),
  inherited: new Set(),
  disowned: new Set(),
};

function entry({
  server = "0A000132",
  state = "ESTABLISHED",
  origin = "LOCAL",
  clientPort = "D431",
} = {}): IpvsConnection {
  const [only] = parseIpvsConnections(`TCP 0A000202 ${clientPort} 0A000164 0050 ${server} 0050 ${state} ${origin} 60`);
  return only as IpvsConnection;
}

describe("an entry of IPVS", () => {
  const named = new Set([tcpElement(entry().original)]);

  test("counts while its connection may carry data", () => {
    const open = ["SYN_RECV", "SYNACK", "ESTABLISHED", "FIN_WAIT", "CLOSE_WAIT"];
    const all = [...open, "NONE", "TIME_WAIT", "CLOSE"];
    expect(all.filter((state) => dependsOnHost(entry({ state }), facts))).toEqual(open);
  });

  test("counts at a server with the weight 0, but not at a removed or a local one", () => {
    const counts = ["0A000902", "0A000903", "0A00010B"].map((server) => dependsOnHost(entry({ server }), facts));
    expect(counts).toEqual([true, false, false]);
  });

  test("of the sync daemon counts only if the host had it while it held the address", () => {
    const counts = [new Set<string>(), named, "all" as const].map((inherited) =>
      dependsOnHost(entry({ origin: "SYNC" }), { ...facts, inherited }),
    );
    expect(counts).toEqual([false, true, true]);
  });

  test("does not count once the host has disowned it", () => {
    expect(dependsOnHost(entry(), { ...facts, disowned: named })).toBe(false);
  });
});

describe("the connections of IPVS", () => {
  const [first, second] = [entry(), entry({ clientPort: "D432" })];
  const none = { sockets: [], translated: [] };
  const tracked: ConntrackRecord = { ...first, event: "update", status: 0, mark: 0, id: 7 };

  test("keep their ids from one listing to the next", () => {
    const ids = (...entries: IpvsConnection[]) => withIpvs(none, entries).ofIpvs.map(({ id }) => id);
    expect(new Set(ids(first, second)).size).toBe(2);
    expect(ids(second, first, second)).toEqual(ids(first, second).reverse());
  });

  test("count once if they have a tracking entry or a socket", () => {
    expect(withIpvs({ ...none, translated: [tracked] }, [first])).toEqual({ others: [], ofIpvs: [tracked] });
    const socket = { local: ip("10.0.1.50"), localPort: 80, remote: ip("10.0.2.2"), remotePort: 0xd431 } as TcpSocket;
    expect(withIpvs({ ...none, sockets: [socket] }, [first]).ofIpvs).toEqual([]);
  });

  test("are idle when their time has run down", () => {
    const timeouts = { entryTimeouts: () => ({ established: 432_000, unacknowledged: 300 }) };
    const cuts = new PartialCuts({ timeouts, clock: { monotonicMs: () => 0 } });
    const records = [recordOf({ ...first, expiresSeconds: 899 }), recordOf({ ...second, expiresSeconds: 860 })];
    expect(cuts.translated(records, { private: ip("10.0.1.100"), closeIdleMs: 30_000 })).toEqual([records[1]]);
  });

  test("end with their entries in IPVS, unlike those of the host's NAT", () => {
    const ofNat = { ...tracked, status: 0x20 };
    expect(withIpvs({ ...none, translated: [tracked, ofNat] }, [])).toEqual({ others: [ofNat], ofIpvs: [] });
  });
});
