/** Which Services baton takes, and which nodes it asks. */
import { describe, expect, it } from "vitest";
import { chooseClaimants } from "../../../src/balanced/claimants.ts";
import { Heartbeats } from "../../../src/balanced/heartbeats.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { installationOf, type LeaseObject, leaseCollection, peersOf } from "../../../src/kubernetes/leases.ts";
import {
  chooseServices,
  keepAnnotation,
  type ServiceObject,
  serviceCollection,
} from "../../../src/kubernetes/services.ts";
import { nodeLease, serviceObject } from "../../support/kubernetes-objects.ts";

const address = "203.0.113.1" as IpAddress;
const node = (number: number): IpAddress => `192.0.2.${number}` as IpAddress;
const nodes = (count: number): IpAddress[] => Array.from({ length: count }, (_, at) => node(at + 1));

describe("a Service", () => {
  const outcomeOf = (object: object, services: "all" | "annotated" = "all"): string => {
    const service = serviceCollection({ services }).read(object as ServiceObject);
    const { taken, refused } = chooseServices(service ? [service] : [], new Set([node(1)]));
    return taken.length > 0 ? "taken" : ([...refused.values()][0] ?? "ignored");
  };

  it.each([
    [undefined, "taken", "ignored"],
    ["", "taken", "ignored"],
    [" True\n", "taken", "taken"],
    ["NO", "ignored", "ignored"],
  ])("with the annotation %j is %s by default, and %s if only annotated ones count", (value, ...outcomes) => {
    const object = serviceObject([address], { annotations: { [keepAnnotation]: value } });
    expect([outcomeOf(object), outcomeOf(object, "annotated")]).toEqual(outcomes);
  });

  it.each([
    ["neither", serviceObject([address], { annotations: { [keepAnnotation]: "maybe" } })],
    ["another proxy", serviceObject([address], { labels: { "service.kubernetes.io/service-proxy-name": "x" } })],
    ["node's own", serviceObject([node(1)])],
    ["no TCP or UDP", serviceObject([address], {}, { ports: [{ protocol: "SCTP", port: 1 }] })],
    [
      "does not bring",
      { ...serviceObject([]), status: { loadBalancer: { ingress: [{ ip: address, ipMode: "Proxy" }] } } },
    ],
    ["does not bring", serviceObject(["no address"])],
    ["4096 addresses", serviceObject(Array.from({ length: 4_097 }, (_, at) => `fd00::${at}`))],
    ["ignored", serviceObject([])],
  ])("is left out: %s", (words, object) => expect(outcomeOf(object)).toContain(words));
});

describe("the peers", () => {
  it("are the other active nodes, with the newest Lease of each address", () => {
    const newer = {
      ...nodeLease("", node(2), [address, "nonsense"]),
      spec: { holderIdentity: "new", renewTime: new Date(Date.now() + 60_000).toISOString() },
    };
    const objects = [
      nodeLease("own", node(1)),
      nodeLease("old", node(2)),
      newer,
      { ...nodeLease("", node(4)), spec: { holderIdentity: "gone", renewTime: "2020-01-01T00:00:00.000000Z" } },
      nodeLease("off", node(3), [], "removed"),
      nodeLease("bad", ""),
    ];
    const { read } = leaseCollection({ namespace: "baton", installation: "baton" });
    const installation = installationOf(
      objects.flatMap((object) => read(object as LeaseObject) ?? []),
      Date.now(),
    );
    expect(peersOf(installation, "own", node(1))).toMatchObject([{ node: "new", claims: [address] }]);
  });

  it("are asked while at most eight living nodes claim an address", () => {
    const peers = nodes(8).map((each) => ({ address: each, addresses: [each], claims: [address] }));
    const asked = (claimed: IpAddress[], dead: IpAddress[]) =>
      chooseClaimants([address], peers, new Set(claimed), new Set(dead)).asked.get(address);
    expect(asked([], [])).toEqual(nodes(8));
    expect(asked([address], [])).toBeUndefined();
    expect(asked([address], [node(1)])).toEqual([...nodes(8).slice(1), node(1)]);
  });

  it("are not skipped if all fall silent together, unless they have never answered", () => {
    const heartbeats = new Heartbeats();
    heartbeats.setPeers(new Set(nodes(3)), () => false);
    const skippedAfter = (answering: readonly IpAddress[]): IpAddress[] => {
      for (let round = 0; round < 4; round++) heartbeats.round((peer) => answering.includes(peer));
      return [...heartbeats.skipped].sort();
    };
    expect([nodes(2), [], nodes(1)].map(skippedAfter)).toEqual([[node(3)], [node(3)], [node(2), node(3)]]);
  });

  it("don't count as dead because of cancelled rounds", () => {
    const heartbeats = new Heartbeats();
    heartbeats.setPeers(new Set(nodes(1)), () => false);
    for (let round = 0; round < 4; round++) {
      expect(heartbeats.round(() => false)).toMatchObject({ died: [], next: [node(1)] });
      heartbeats.cancelRound();
    }
  });

  it("take turns for heartbeats, die after three lost ones, and return with one", () => {
    const heartbeats = new Heartbeats();
    heartbeats.setPeers(new Set(nodes(100)), () => false);
    const rounds = Array.from({ length: 13 }, () => heartbeats.round((peer) => peer !== node(100)));
    expect(rounds.map(({ died }) => died.length).join("")).toBe("0000000000001");
    expect(Math.max(...rounds.map(({ next }) => next.length))).toBe(11);
    expect(heartbeats.round(() => true).back).toEqual([node(100)]);
    expect(heartbeats.dead.size).toBe(0);
  });
});
