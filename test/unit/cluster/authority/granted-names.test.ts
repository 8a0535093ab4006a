import { X509Certificate } from "node:crypto";
import { checkServerIdentity } from "node:tls";
import { describe, expect, it } from "vitest";
import { grantedNames, type Resolver } from "../../../../src/coordinator/authority/granted-names.ts";
import { testAuthority, testIdentity } from "../../../support/identities.ts";

const dns: Readonly<Record<string, readonly string[]>> = {
  "c1.test": ["10.0.0.1"],
  "nats.test": ["10.0.0.3"],
  "t1.test": ["10.0.0.9", "fd00::9"],
  "all.test": ["10.0.0.9", "10.0.0.2"],
  localhost: ["127.0.0.1"],
};
const resolver: Resolver = {
  ownAddresses: () => ["127.0.0.1", "10.0.0.1"],
  addressesOf: async (name) => dns[name] ?? [],
};
const reserved = ["10.0.0.1:7400", "10.0.0.2:7400", "nats://nats.test:4222"];
const asked = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.9", "c1.test", "t1.test", "all.test", "localhost"];

describe("the names that a certificate gets (A9)", () => {
  it.each([
    ["coordinator", "10.0.0.2", asked],
    ["tracker", "10.0.0.9", ["10.0.0.9", "t1.test"]],
    ["agent", "::ffff:10.0.0.9", ["10.0.0.9", "t1.test"]],
    ["agent", "fd00::9", ["t1.test"]],
    ["tracker", "10.0.0.1", ["10.0.0.1", "c1.test"]],
    ["tracker", "127.0.0.1", ["10.0.0.1", "c1.test"]],
    ["agent", "10.0.0.2", []],
    ["agent", "10.0.0.3", []],
    ["agent", "10.0.0.8", []],
    ["agent", "", []],
    ["gateway", "10.0.0.9", []],
    ["administer", "10.0.0.1", []],
  ] as const)("for the role %s, calling from %j, are %j", async (role, peer, granted) => {
    expect(await grantedNames({ role, peer, names: asked, reserved }, resolver)).toEqual(granted);
  });

  it.each(["localhost", "nats.test"])("do not include the member's own name %s", async (name) => {
    const { certificate } = (await testIdentity(await testAuthority(), { role: "view", name })).content;
    expect(checkServerIdentity(name, new X509Certificate(certificate).toLegacyObject())).toBeInstanceOf(Error);
    expect(new X509Certificate(certificate).checkHost(name)).toBeUndefined();
  });
});
