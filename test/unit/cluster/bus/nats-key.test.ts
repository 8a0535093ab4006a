import { nkeyAuthenticator, nkeys } from "nats";
import { expect, it } from "vitest";
import { authenticatorOf, createNatsKey } from "../../../../src/cluster/authority/nats-key.ts";

it.each(["p1eUyW4-bTqk_0A", undefined])("a key of the library answers the nonce %s as the library does", (nonce) => {
  const seed = nkeys.createUser().getSeed();
  expect(authenticatorOf(Buffer.from(seed).toString())(nonce)).toEqual(nkeyAuthenticator(seed)(nonce));
});

it("the library reads a new key, as earlier versions do", () => {
  const { seed, publicKey } = createNatsKey();
  expect(nkeys.fromSeed(Buffer.from(seed)).getPublicKey()).toBe(publicKey);
});

it("a damaged seed signs nothing", () => {
  expect(() => authenticatorOf(`SUA${"B".repeat(55)}`)("nonce")).toThrow(/checksum/);
});
