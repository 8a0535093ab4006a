/** What the leader makes of a provider's answer about private addresses. */
import { describe, expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { Inventory, NodeRecord } from "../../../../src/core/inventory/inventory.ts";
import type { PortRange } from "../../../../src/core/remap/edges/driver-contract.ts";
import { returnRemarks } from "../../../../src/core/remap/edges/return-risk.ts";
import { surveyOf, vacantFirst } from "../../../../src/core/remap/edges/survey.ts";
import type { Proposal } from "../../../../src/core/remap/proposal.ts";

const [primary, secondary, outer] = ["10.0.1.11", "10.0.1.21", "203.0.113.99"] as [IpAddress, IpAddress, IpAddress];

it("a private address with another public one is the last choice (X13)", () => {
  const node = { privateAddresses: [primary, secondary] } as unknown as NodeRecord;
  const survey = surveyOf([{ private: primary, machine: "eni-a", public: outer }]);
  const order = (known: IpAddress[]) =>
    vacantFirst(node, survey, { addresses: new Set(known) } as unknown as Inventory).privateAddresses;
  expect(order([])).toEqual([secondary, primary]);
  expect(order([outer])).toEqual([primary, secondary]);
});

describe("a return to an instance that still drains", () => {
  function remarks(live: object, untracked?: PortRange[]): string[] {
    const owners = [{ remap: "r1", owner: "vm-a", ownerPrivate: secondary }];
    const record = { id: "r1", generation: 2n, source: "vm-a", target: "vm-b", phase: { kind: "draining" }, owners };
    const remaps = { base: { generation: 2n }, flipped: [{ record: { ...record, policy: { follow: true } }, live }] };
    const survey = surveyOf([{ private: secondary, machine: "eni-a", ...(untracked && { untracked }) }]);
    const proposal = { target: "vm-a", remaps, holdings: { surveyAt: () => survey } };
    return returnRemarks({ name: "aws", onHost: false, tunnel: true }, proposal as unknown as Proposal);
  }
  const at = (...ports: string[]) => ({ busy: { ports: ports.map((name) => ({ name, flows: 1 })) } });

  it("gets no warning if no TCP connection is tracked", () => {
    expect(remarks(at("tcp/443", "udp/53"), [[443, 443]])).toEqual([]);
    expect(remarks({}, [[0, 65_535]])).toEqual([]);
    expect(remarks(at("udp/53"))).toEqual([]);
    expect(remarks({ samples: [], flows: { remaining: 0 } })).toEqual([]);
  });

  it("gets a warning that names the tracked ports", () => {
    expect(remarks(at("tcp/443", "tcp/5432"), [[443, 443]])).toEqual([
      expect.stringContaining("connections at tcp/5432 hang"),
    ]);
  });

  it("gets a warning if the firewall or the ports are unknown", () => {
    expect([...remarks(at("tcp/443")), ...remarks({}, [[443, 443]])]).toHaveLength(2);
  });
});
