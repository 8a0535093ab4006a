/** The texts of IPVS in /proc/net. */
import { describe, expect, test } from "vitest";
import { parseIpvsConnections, parseIpvsServices } from "../../../../src/host/kernel/ipvs.ts";

const full = (last: string) => `fd77:0000:0000:0000:0000:0000:0000:${last}`;

describe("the listings of IPVS", () => {
  test("show the services that have real servers, and whether they translate", () => {
    const text = `IP Virtual Server version 1.2.1 (size=4096)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port Forward Weight ActiveConn InActConn
TCP  0A4D000B:0050 rr 
TCP  0A4D000B:1B58 rr persistent 90000 FFFFFFFF
  -> 0AF40303:1B58      Route   1      0          0         
  -> 0AF40302:1B58      Masq    1      0          0         
UDP  [${full("0011")}]:0035 rr 
  -> [${full("0013")}]:0035      Tunnel  1      0          0         
SCTP  0A4D000B:1B58 rr 
  -> 0AF40302:1B58      Masq    1      0          0         
FWM  0000001F rr 
  -> 0AF40302:0000      Masq    1      0          0         
`;
    expect(parseIpvsServices(text)).toEqual([
      {
        service: { protocol: "tcp", address: "10.77.0.11", port: 7000 },
        servers: [
          { address: "10.244.3.3", port: 7000, translates: false },
          { address: "10.244.3.2", port: 7000, translates: true },
        ],
      },
      {
        service: { protocol: "udp", address: "fd77::11", port: 53 },
        servers: [{ address: "fd77::13", port: 53, translates: false }],
      },
      { service: { mark: 31 }, servers: [{ address: "10.244.3.2", port: 0, translates: true }] },
    ]);
  });

  test("show connections with the tuples of connection tracking, and no templates", () => {
    const text = `Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Origin Expires
TCP C6336402 D431 0A4D000B 0050 0AF40302 1B58 ESTABLISHED LOCAL      899
TCP C6336402 0000 0A4D000B 0050 0AF40302 1B58 ASSURED     LOCAL      299
TCP C6336402 D432 0A4D000B 0050 0AF40302 1B58 FIN_WAIT    SYNC        60
UDP ${full("0002")} 0400 ${full("0011")} 0035 ${full("0013")} 0036 UDP         LOCAL      170
`;
    expect([...parseIpvsConnections(text)]).toMatchObject([
      {
        protocol: "tcp",
        original: { source: "198.51.100.2", sourcePort: 54_321, destination: "10.77.0.11", destinationPort: 80 },
        reply: { source: "10.244.3.2", sourcePort: 7000, destination: "198.51.100.2", destinationPort: 54_321 },
        tcpState: "ESTABLISHED",
        isCopy: false,
        expiresSeconds: 899,
      },
      { tcpState: "FIN_WAIT", isCopy: true },
      { protocol: "udp", reply: { source: "fd77::13", sourcePort: 54, destination: "fd77::2" }, tcpState: undefined },
    ]);
  });
});
