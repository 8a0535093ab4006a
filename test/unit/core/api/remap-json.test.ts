import { describe, expect, it } from "vitest";
import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import { remapMessage, remapOfMessage, remapToText } from "../../../../src/core/api/remap-json.ts";
import { defaultUdpPolicy } from "../../../../src/core/api/udp-policy.ts";
import { parseIpAddress } from "../../../../src/core/flow/address.ts";
import { abortedRemap, cutRemap, drainingRemap, freshRemap, gradualRemap } from "../../cluster/rpc/remap-samples.ts";

const ip = (text: string) => parseIpAddress(text) ?? expect.fail(text);
const startMs = Date.UTC(2030, 0, 2, 3, 4, 5, 6);

const fresh: Remap = {
  id: "r1",
  address: ip("203.0.113.10"),
  source: "vm-a",
  sourcePrivate: ip("10.77.0.11"),
  target: "vm-b",
  targetPrivate: ip("10.77.0.12"),
  generation: 2n,
  phase: "preparing",
  requestedBy: "root@here",
  phaseAtMs: { preparing: startMs },
  policy: defaultPolicy,
  flows: { atSwitch: 0, remaining: 0, closed: 0, superseded: 0, cut: 0, lost: 0, newAtTarget: 0 },
  followed: { packets: 0n, bytes: 0n },
  waitingFor: [],
};

describe("the JSON of a remap", () => {
  it.each([freshRemap, drainingRemap, gradualRemap, cutRemap, abortedRemap])(
    "is read back as the same remap ($phase)",
    (sample) => {
      const channel = {
        kind: "gre",
        mtu: 1_476,
        provenMtu: 0,
        reason: "no route",
        fastPathObstacle: "a bridge",
      } as const;
      for (const remap of [sample, { ...sample, channel }]) {
        const read = remapOfMessage(remapMessage.parse(JSON.parse(remapToText(remap))), parseIpAddress);
        expect(read).toEqual({ ...remap, policy: { ...remap.policy, udp: defaultUdpPolicy } });
      }
    },
  );

  it("is one line that includes zeros and omits what was not measured", () => {
    expect(remapToText(fresh)).toBe(
      '{"id":"r1","address":"203.0.113.10","source":"vm-a","sourcePrivate":"10.77.0.11","target":"vm-b",' +
        '"targetPrivate":"10.77.0.12","generation":2,"phase":"preparing","requestedBy":"root@here",' +
        '"phaseAt":{"preparing":"2030-01-02T03:04:05.006Z"},' +
        '"policy":{"onDeadline":"wait","linger":10000,"unknown":"follow","return":"channel","channel":"auto",' +
        '"follow":true,"offlineSource":false,"udp":"follow,move:53","udpIdle":120000},' +
        '"flows":{"atSwitch":0,"remaining":0,"closed":0,"superseded":0,"cut":0,"lost":0,"newAtTarget":0},' +
        '"followed":{"packets":0,"bytes":0},"waitingFor":[]}',
    );
  });

  it("has every field of a remap that has ended, with the phases in the order in which they were entered", () => {
    const ended: Remap = {
      ...fresh,
      phase: "completed",
      outcome: "cut",
      phaseAtMs: { completed: startMs + 9, preparing: startMs, draining: startMs + 5 },
      policy: { ...defaultPolicy, deadlineMs: 60_000, onDeadline: "cut", returnPath: "direct" },
      channel: { kind: "vxlan", mtu: 1500, provenMtu: 1500 },
      flows: { atSwitch: 9, remaining: 0, closed: 5, superseded: 1, cut: 2, lost: 1, newAtTarget: 7 },
      followed: { packets: 12n, bytes: 3_400n },
      switchMs: 12.5,
      longestSilenceMs: 0,
      waitingFor: [{ node: "gw1", sinceMs: startMs, what: "its ack" }],
      error: { code: "NODE_TIMEOUT", message: "gw1 is silent" },
    };
    expect(remapToText(ended)).toBe(
      '{"id":"r1","address":"203.0.113.10","source":"vm-a","sourcePrivate":"10.77.0.11","target":"vm-b",' +
        '"targetPrivate":"10.77.0.12","generation":2,"phase":"completed","outcome":"cut","requestedBy":"root@here",' +
        '"phaseAt":{"preparing":"2030-01-02T03:04:05.006Z","draining":"2030-01-02T03:04:05.011Z",' +
        '"completed":"2030-01-02T03:04:05.015Z"},' +
        '"policy":{"deadline":60000,"onDeadline":"cut","linger":10000,"unknown":"follow","return":"direct",' +
        '"channel":"auto","follow":true,"offlineSource":false,"udp":"follow,move:53","udpIdle":120000},' +
        '"channel":{"kind":"vxlan","mtu":1500,"provenMtu":1500},' +
        '"flows":{"atSwitch":9,"remaining":0,"closed":5,"superseded":1,"cut":2,"lost":1,"newAtTarget":7},' +
        '"followed":{"packets":12,"bytes":3400},"switchMs":12.5,"longestSilenceMs":0,' +
        '"waitingFor":[{"node":"gw1","since":"2030-01-02T03:04:05.006Z","what":"its ack"}],' +
        '"error":{"code":"NODE_TIMEOUT","message":"gw1 is silent"}}',
    );
  });
});
