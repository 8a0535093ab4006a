import { describe, expect, test } from "vitest";
import type { GatewayState, ProofRequest } from "../../../../src/core/node/state.ts";
import {
  checkGatewayState,
  checkSurroundings,
  proofsMax,
} from "../../../../src/host/dataplane/gateway/gateway-check.ts";
import { retiringMax } from "../../../../src/host/dataplane/gateway/gateway-ruleset.ts";
import { after, before, ip, prefix, retiring } from "./gateway-states.ts";

const proof: ProofRequest = { id: "r1/gw1", link: 5, targetPrivate: ip("10.77.0.112"), mtu: 1500 };

function refusalOf(change: Partial<GatewayState>): string | undefined {
  return checkGatewayState({ ...before, ...change }).refusal?.message;
}

describe("checkSurroundings", () => {
  const around = (publicAddress: string, fabricAddress: string, guardedDevices: readonly string[] = []) => ({
    publicDevice: "eth0",
    fabricDevice: "eth1",
    guardedDevices,
    addressesOf: (device: string) => [ip(device === "eth0" ? publicAddress : fabricAddress)],
  });

  test("accepts a gateway whose fabric device is in the fabric, or reaches it through a router", () => {
    expect(checkSurroundings(before, around("203.0.113.2", "10.77.0.2"))).toBeUndefined();
    expect(checkSurroundings(before, around("203.0.113.2", "10.1.0.2"))).toBeUndefined();
  });

  test("refuses a state if the gateway's devices are swapped, and says how to mend that (G5)", () => {
    const refusal = checkSurroundings(before, around("10.77.0.2", "203.0.113.2"));
    expect(refusal?.message).toContain("publicDevice and fabricDevice are swapped: eth0 has an address of the fabric");
  });

  test("refuses a fabric without any private address, because nothing would be forwarded (G5)", () => {
    const wrong = { ...before, fabric: [prefix("10.78.0.0/24")] };
    const refusal = checkSurroundings(wrong, around("203.0.113.2", "10.77.0.2", ["eth0"]));
    expect(refusal?.message).toContain("the fabric 10.78.0.0/24 contains none of the private addresses (10.77.0.11)");
    expect(checkSurroundings(wrong, around("203.0.113.2", "10.77.0.2"))).toBeUndefined();
  });
});

describe("checkGatewayState", () => {
  test.each([before, after, retiring])("accepts the states of every step of a remap", (state) => {
    expect(checkGatewayState(state)).toEqual({ faults: [] });
  });

  test("rejects two mappings of one public address", () => {
    const [first] = before.mappings;
    if (first === undefined) throw new Error("no mapping");
    expect(refusalOf({ mappings: [first, { ...first, private: ip("10.77.0.50") }] })).toBe(
      "203.0.113.10 is mapped twice",
    );
  });

  test("rejects a private address that would be translated to two public ones", () => {
    const accepts = [{ address: ip("203.0.113.10"), private: ip("10.77.0.12"), retiring: false }];
    expect(refusalOf({ accepts })).toBe("10.77.0.12 would be translated to both 203.0.113.11 and 203.0.113.10");
  });

  test("rejects a mapping between address families", () => {
    const accepts = [{ address: ip("203.0.113.10"), private: ip("fd77::12"), retiring: false }];
    expect(refusalOf({ accepts })).toBe("203.0.113.10 and fd77::12 belong to different address families");
  });

  test.each([{ fabric: [prefix("192.0.2.0/24")] }, { publicPrefixes: [prefix("192.0.2.0/24")] }])(
    "rejects a probe source that normal traffic may have",
    (change) => {
      expect(refusalOf(change)).toBe(
        "the probe source 192.0.2.1 is within 192.0.2.0/24; it must be an unused address outside",
      );
    },
  );

  test("applies the limit for retiring accepts only to retiring ones", () => {
    const accepts = (retiring: boolean) =>
      Array.from({ length: retiringMax + 1 }, (_, index) => ({
        address: ip("203.0.113.10"),
        private: ip(`10.77.${1 + (index >> 8)}.${index & 0xff}`),
        retiring,
      }));
    expect(refusalOf({ accepts: accepts(false) })).toBeUndefined();
    expect(refusalOf({ accepts: accepts(true) })).toBe(
      "the state has 1025 retiring accepts, but a gateway supports 1024 at most",
    );
  });

  test("rejects more proofs than a gateway can send", () => {
    const proofs = Array.from({ length: proofsMax + 1 }, (_, index) => ({ ...proof, id: `r${index}` }));
    expect(checkGatewayState({ ...before, proofs }).refusal).toEqual({
      code: "LIMIT_EXCEEDED",
      message: "the state has 257 path tests, but a gateway supports 256 at most",
    });
  });

  test("reports IPv6 addresses without a public prefix, and invalid proofs as faults", () => {
    const state: GatewayState = {
      ...before,
      mappings: [...before.mappings, { address: ip("2001:db8:f::10"), private: ip("fd77::11"), generation: 1n }],
      proofs: [proof, { ...proof, id: "small", mtu: 200 }, { ...proof, id: "six", targetPrivate: ip("fd77::12") }],
    };
    expect(checkGatewayState(state).faults).toEqual([
      {
        code: "UNSUPPORTED",
        message: "2001:db8:f::10: publicPrefixes of the coordinators has no IPv6 prefix",
        address: "2001:db8:f::10",
      },
      {
        code: "UNSUPPORTED",
        message: "path test small: its size must be 263 to 65535 bytes, not 200",
        link: proof.link,
      },
    ]);
  });
});
