import { describe, expect, it } from "vitest";
import { Remap as RemapMessage } from "../../../../src/cluster/gen/baton/v1/remap.ts";
import { decode } from "../../../../src/cluster/rpc/codec/fields.ts";
import { policyRequestToProto, readPolicy } from "../../../../src/cluster/rpc/codec/policy-codec.ts";
import {
  previewFromProto,
  previewToProto,
  remapFromProto,
  remapToProto,
} from "../../../../src/cluster/rpc/codec/remap-codec.ts";
import { errorCodes } from "../../../../src/core/api/error.ts";
import { defaultPolicy, type RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { RemapPreview } from "../../../../src/core/api/remap.ts";
import { abortedRemap, cutRemap, drainingRemap, freshRemap, gradualRemap, ip } from "./remap-samples.ts";

const decodePolicyRequest = (message: Parameters<typeof readPolicy>[0]) => decode(() => readPolicy(message));

const unusual: RemapPolicy = {
  deadlineMs: 0,
  onDeadline: "keep",
  lingerMs: 0,
  unknown: "reset",
  returnPath: "direct",
  channel: "wireguard",
  follow: false,
  offlineSource: true,
  clientAffinityMs: 60_000,
};

describe("a remap on the wire", () => {
  it.each([freshRemap, drainingRemap, gradualRemap, cutRemap, abortedRemap])(
    "is the same after encoding and decoding ($phase)",
    (remap) => {
      const bytes = RemapMessage.encode(remapToProto(remap)).finish();
      expect(remapFromProto(RemapMessage.decode(bytes))).toEqual({ ok: true, value: remap });
    },
  );

  it("lists its phases in the order in which they were entered", () => {
    const { phaseAt } = remapToProto({ ...abortedRemap });
    expect(phaseAt.map(({ atMs }) => atMs)).toEqual([...phaseAt.map(({ atMs }) => atMs)].sort());
  });

  it("is refused with the name of the invalid field", () => {
    const message = remapToProto(drainingRemap);
    expect(remapFromProto({ ...message, phase: 0 })).toMatchObject({
      ok: false,
      error: expect.stringMatching(/^phase: /),
    });
    expect(remapFromProto({ ...message, policy: undefined })).toMatchObject({ ok: false });
    expect(remapFromProto({ ...message, switchMs: Number.NaN })).toMatchObject({ ok: false });
    expect(remapFromProto({ ...message, address: "203.0.113" })).toMatchObject({ ok: false });
  });

  it("can carry every error code", () => {
    for (const code of errorCodes) {
      const remap = { ...abortedRemap, error: { code, message: "m" } };
      expect(remapFromProto(remapToProto(remap))).toEqual({ ok: true, value: remap });
    }
  });
});

describe("a policy on the wire", () => {
  it("is the same after encoding and decoding, including zeros", () => {
    for (const policy of [defaultPolicy, unusual])
      expect(remapFromProto(remapToProto({ ...freshRemap, policy }))).toMatchObject({ ok: true, value: { policy } });
  });

  it("gets the default for every omitted field", () => {
    expect(decodePolicyRequest(undefined)).toEqual({ ok: true, value: defaultPolicy });
    expect(decodePolicyRequest(policyRequestToProto({}))).toEqual({ ok: true, value: defaultPolicy });
    expect(decodePolicyRequest(policyRequestToProto({ lingerMs: 0, follow: false }))).toEqual({
      ok: true,
      value: { ...defaultPolicy, lingerMs: 0, follow: false },
    });
    expect(decodePolicyRequest(policyRequestToProto(unusual))).toEqual({ ok: true, value: unusual });
  });

  it("is refused with a deadline of more than a year", () => {
    const message = { ...policyRequestToProto({}), deadlineMs: 400n * 86_400_000n };
    expect(decodePolicyRequest(message)).toMatchObject({
      ok: false,
      error: expect.stringContaining("policy.deadline_ms"),
    });
  });
});

describe("a preview on the wire", () => {
  it("is the same after encoding and decoding", () => {
    const bare: RemapPreview = {
      address: ip("203.0.113.10"),
      source: "vm-a",
      target: "vm-b",
      policy: defaultPolicy,
      flows: 0,
      refusals: [{ code: "NO_FREE_PRIVATE", message: "vm-b has none" }],
    };
    const whole: RemapPreview = {
      ...bare,
      targetPrivate: ip("10.77.0.12"),
      channel: { kind: "direct", mtu: 1500, provenMtu: 0 },
      flows: 200,
      medianAgeMs: 0,
      oldestAgeMs: 9_000,
      refusals: [],
      mtu: { needed: 1500, carried: 1450, fits: false },
      remarks: ["vm-a holds another address"],
    };
    for (const preview of [bare, whole])
      expect(previewFromProto(previewToProto(preview))).toEqual({ ok: true, value: preview });
  });
});
