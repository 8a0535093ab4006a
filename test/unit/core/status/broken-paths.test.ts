import { describe, expect, it } from "vitest";
import { judgePaths } from "../../../../services/cli/doctor/paths.ts";
import { controlStatusFromProto, controlStatusToProto } from "../../../../src/cluster/rpc/codec/status-codec.ts";
import type { BrokenPath } from "../../../../src/core/api/reach.ts";
import type { ControlStatus } from "../../../../src/core/api/status.ts";
import { judge } from "../../../../src/core/status/judge.ts";

const closed: BrokenPath = {
  ...{ from: "vm-b", to: "vm-a-tracker" },
  ...{ service: "tracker", endpoint: "10.0.0.1:7410", fault: "no-connection" },
};
const toNats: BrokenPath = { ...closed, to: "", service: "spare-nats", endpoint: "10.0.0.1:4222" };

function statusWith(brokenPaths: readonly BrokenPath[], areUp = true): ControlStatus {
  const [address, version] = ["10.0.0.1", areUp ? "2.11.0" : ""];
  return {
    ...{ coordinator: "c", leader: "c", storeTrouble: "", streams: [], shards: [], authorityExpiresAtMs: 0 },
    services: [{ name: closed.to, role: "tracker", address, state: areUp ? "ready" : "dead", version }],
    natsServers: [{ endpoint: toNats.endpoint, address, name: "n", version, tooOldForCopies: false }],
    brokenPaths,
  };
}

function findingsAbout(sent: ControlStatus): string[] {
  const control = controlStatusFromProto(controlStatusToProto(sent));
  return judge({ control, nowMs: 0, isPartial: false, nodes: undefined, access: undefined, natsUpgradeAdvice: "" })
    .findings.filter(({ id }) => id === "paths-broken" || id === "udp-blocked")
    .map(({ id, severity, text }) => `${severity} ${id}: ${text}`);
}

describe("the status of a cluster with broken paths", () => {
  it("names each service once, with all its callers", () => {
    const udp: BrokenPath = { ...closed, service: "gossip", endpoint: "10.0.0.1:7421", fault: "no-udp" };
    expect(findingsAbout(statusWith([toNats, closed, { ...closed, from: "vm-c-coordinator" }, udp]))).toEqual([
      "warning paths-broken: vm-b and vm-c can't reach the tracker on vm-a (10.0.0.1, TCP port 7410): attempts to connect get no answer. " +
        "vm-b can't reach the NATS server on 10.0.0.1 (TCP port 4222): attempts to connect get no answer.",
      "warning udp-blocked: vm-b can't reach the gossip on vm-a (10.0.0.1, UDP port 7421): UDP is blocked, so failures are noticed later.",
    ]);
  });

  it("does not name the callers of a service that is down (M17)", () => {
    expect(findingsAbout(statusWith([closed, toNats], false))).toEqual([]);
  });

  it("fails the doctor only on the host that needs the service", () => {
    const statesAt = (host: string) => judgePaths(statusWith([closed]), [host]).map(({ state }) => state);
    expect([statesAt("vm-b"), statesAt("vm-a-coordinator")]).toEqual([["failed"], ["limited"]]);
  });
});
