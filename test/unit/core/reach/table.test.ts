import { describe, expect, it } from "vitest";
import type { Unreached } from "../../../../src/core/api/reach.ts";
import { pathToTracker, type ReachMember, reachTable, trackerObstacle } from "../../../../src/core/reach/table.ts";
import { pathAdvice, pathText } from "../../../../src/core/reach/words.ts";

const closed: Unreached = { service: "tracker", endpoint: "10.0.0.4:7410", fault: "no-connection" };

function member(role: string, number: number, unreached: readonly Unreached[] | undefined): ReachMember {
  const services = { grpc: `10.0.0.${number}:${role === "tracker" ? 7410 : 7400}` };
  return {
    name: `vm${number}-${role}`,
    roles: [role],
    state: "alive",
    services,
    gossip: `10.0.0.${number}:1`,
    unreached,
  };
}

const target = member("tracker", 4, []);
const obstacleAmong = (...others: readonly ReachMember[]) =>
  trackerObstacle(reachTable([target, ...others]), target.name);

describe("the table of broken paths", () => {
  it("names both hosts and the port", () => {
    const path = pathToTracker(reachTable([target], [{ name: "vm-b", unreached: [closed] }]), "vm-b", target.name);
    expect(path && [pathText(path), pathAdvice(path)]).toEqual([
      "vm-b can't reach the tracker on vm4 (10.0.0.4, TCP port 7410): attempts to connect get no answer",
      "allow TCP port 7410 in the firewalls between these hosts, and check their routes",
    ]);
  });

  it("leaves out the paths from and to a dead member", () => {
    const caller = member("coordinator", 1, [closed]);
    expect(reachTable([target, caller]).paths).toHaveLength(1);
    expect(reachTable([{ ...target, state: "dead" }, caller]).paths).toEqual([]);
    expect(reachTable([target, { ...caller, state: "left" }]).paths).toEqual([]);
  });

  it("lists a path once that an agent reports to the leader and in the gossip", () => {
    const host = member("agent", 1, [closed]);
    expect(reachTable([target, host], [{ name: host.name, unreached: [closed] }]).paths).toHaveLength(1);
  });

  it("blames a tracker that most coordinators can't reach, and not one that a single caller misses", () => {
    const [one, two] = [member("coordinator", 1, [closed]), member("coordinator", 2, [closed])];
    expect(obstacleAmong(one, two, member("coordinator", 3, []))?.from).toBe(one.name);
    expect(obstacleAmong(one, member("coordinator", 2, []), member("coordinator", 3, []))).toBeUndefined();
  });

  it("blames a tracker that only its own host reaches", () => {
    expect(obstacleAmong(member("coordinator", 4, []), member("tracker", 1, [closed]))).toBeDefined();
  });

  it("counts no member that reports nothing, as those of version 0.6.0 do", () => {
    const old = [member("coordinator", 2, undefined), member("coordinator", 3, undefined)];
    expect(obstacleAmong(...old)).toBeUndefined();
    expect(obstacleAmong(member("coordinator", 1, [closed]), ...old)).toBeDefined();
  });

  it("blames a tracker without any NATS server, and not one that lacks a spare server", () => {
    const lacking = (service: Unreached["service"]) =>
      trackerObstacle(reachTable([{ ...target, unreached: [{ ...closed, service }] }]), target.name);
    expect(lacking("nats")).toBeDefined();
    expect(lacking("spare-nats")).toBeUndefined();
  });
});
