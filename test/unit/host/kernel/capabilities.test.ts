import { describe, expect, it } from "vitest";
import { missingCapabilities } from "../../../../src/host/kernel/capabilities.ts";

const status = (effective: string): string => `Name:\tnode\nCapPrm:\t000001ffffffffff\nCapEff:\t${effective}\n`;

describe("missingCapabilities", () => {
  it.each([
    ["for root", "000001ffffffffff", []],
    ["for a container with only the required ones", "0000000000003000", []],
    ["without raw sockets", "0000000000001000", ["CAP_NET_RAW"]],
    ["without network administration", "000001ffffffefff", ["CAP_NET_ADMIN"]],
    ["for an ordinary user", "0000000000000000", ["CAP_NET_ADMIN", "CAP_NET_RAW"]],
  ])("returns the missing capabilities %s", (_, effective, missing) => {
    expect(missingCapabilities(status(effective))).toEqual(missing);
  });

  it("returns all capabilities if the kernel does not report any", () => {
    expect(missingCapabilities("Name:\tnode\n")).toHaveLength(2);
  });
});
