import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { type Authority, createAuthority } from "../../../../src/cluster/authority/certificate.ts";
import { FlowProof } from "../../../../src/cluster/authority/flow-proof.ts";
import { Identity } from "../../../../src/cluster/authority/identity.ts";
import { namesIn } from "../../../../src/cluster/authority/server-names.ts";
import { formatAuthorities, generationOf, isNewer } from "../../../../src/cluster/authority/trusted-authorities.ts";
import { InventoryServiceClient, InventoryServiceService } from "../../../../src/cluster/gen/baton/v1/inventory.ts";
import { dial, unary } from "../../../../src/cluster/rpc/client/client.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { keepNatsCertificate } from "../../../../src/coordinator/authority/nats-certificate.ts";
import { openKey, sealKey } from "../../../../src/coordinator/authority/sealed-key.ts";
import { testIdentity } from "../../../support/identities.ts";

const nowMs = Date.now();
const hourMs = 3_600_000;
const [first, second] = [await createAuthority("test", nowMs), await createAuthority("test", nowMs, 2)];
const textOf = (...all: Authority[]) => formatAuthorities({ trusted: all.map((one) => one.certificate), ended: [] });
const directory = mkdtempSync(join(tmpdir(), "baton-authorities-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

describe("a member while the authority is replaced (A10)", () => {
  it("takes newer authorities, and neither outdated ones nor a list without its own", async () => {
    const [old = "", renewed = ""] = await Promise.all(
      [first, second].map(async (by) => (await testIdentity(by, { role: "agent", name: "a" })).content.certificate),
    );
    expect(isNewer(textOf(first, second), textOf(first), old)).toBe(true);
    expect(isNewer(textOf(second), textOf(first, second), renewed)).toBe(true);
    expect(isNewer(textOf(second, first), textOf(first, second), old)).toBe(false);
    expect(isNewer(textOf(first), textOf(first, second), old)).toBe(false);
    expect(isNewer(textOf(first, second), textOf(second), renewed)).toBe(false);
    expect(isNewer(textOf(second), textOf(first, second), old)).toBe(false);
  });

  it("takes flow events of an authority that has ended only if they are from before", async () => {
    const sender = new FlowProof(await testIdentity(first, { role: "agent", name: "a", lifetimeMs: 9 * hourMs }));
    const tracker = await testIdentity(second, { role: "tracker", name: "t" });
    const proof = new FlowProof(tracker);
    const data = Buffer.from("event");
    const faultAt = (storedAtMs: number) =>
      proof.fault({ sender: "a", data, proof: sender.prove(data, storedAtMs), storedAtMs });
    expect(await faultAt(nowMs)).toContain("no certificate of this cluster");
    tracker.replace({ authority: textOf(first, second) });
    expect(await faultAt(nowMs + 2 * hourMs)).toBeUndefined();
    const ended = [{ certificate: first.certificate, endedAtMs: nowMs }];
    tracker.replace({ authority: formatAuthorities({ trusted: [second.certificate], ended }) });
    expect(await faultAt(nowMs)).toBeUndefined();
    expect(await faultAt(nowMs + 2 * hourMs)).toContain("had expired");
  });

  it("finishes a call that is under way when the old authority ends, and then refuses its certificates", async () => {
    const identity = await testIdentity(second, { role: "coordinator", name: "c1" });
    const person = await testIdentity(first, { role: "view", name: "alice" });
    for (const one of [identity, person]) one.replace({ authority: textOf(first, second) });
    const listAddresses = (_: unknown, answer: (error: null, response: object) => void): void => {
      const ended = [{ certificate: first.certificate, endedAtMs: nowMs }];
      identity.replace({ authority: formatAuthorities({ trusted: [second.certificate], ended }) });
      setImmediate(() => answer(null, { addresses: [], nextPageToken: "" }));
    };
    const { signal } = new AbortController();
    const services = [[InventoryServiceService, { listAddresses }]] as const;
    await using server = await serveGrpc({ endpoints: ["127.0.0.1:0"], services, identity, signal });
    const client = dial(InventoryServiceClient, server.endpoints[0] ?? "", {}, person);
    using _closed = { [Symbol.dispose]: () => client.close() };
    const call = () =>
      unary(client, "listAddresses", { pageSize: 0, pageToken: "", instance: "" }, { signal, deadlineMs: 20_000 });
    await expect(call()).resolves.toBeDefined();
    await expect(call()).rejects.toThrow("or by one that was replaced");
  });

  it("stores a change again that could not be stored", async () => {
    const blocked = join(directory, "blocked");
    writeFileSync(blocked, "");
    const file = join(blocked, "identity.json");
    const identity = new Identity((await testIdentity(first, { role: "agent", name: "a" })).content, file);
    expect(() => identity.replace({ authority: textOf(first, second) })).toThrow();
    expect(() => identity.replace({})).toThrow();
    rmSync(blocked);
    identity.replace({});
    expect(Identity.read(file).content.authority).toBe(textOf(first, second));
  });
});

describe("the key of a new authority", () => {
  it("opens only with the previous key and its own certificate", () => {
    const sealed = sealKey(second, first);
    expect(openKey(sealed, second.certificate, first)).toBe(second.key);
    expect(openKey(sealed, first.certificate, first)).toBeUndefined();
    expect(openKey(sealed, second.certificate, second)).toBeUndefined();
    expect(openKey("", second.certificate, first)).toBeUndefined();
  });
});

describe("the certificate of nats-server", () => {
  it("gets further names with the same key, a new key with a new authority, and is mended after a crash", async () => {
    const tls = { certificateFile: join(directory, "nats.pem"), keyFile: join(directory, "nats.key") };
    const keep = (by: Authority, ...places: string[]) => keepNatsCertificate({ tls, places }, by, textOf(by), nowMs);
    const read = (file: string) => readFileSync(file, "utf8");
    writeFileSync(tls.keyFile, "", { mode: 0o640 });
    expect([await keep(first, "10.0.0.1:4222"), await keep(first, "10.0.0.1:4222")]).toEqual([true, false]);
    const key = read(tls.keyFile);
    expect(await keep(first, "nats://nats2.example.test:4222")).toBe(true);
    expect(read(tls.keyFile)).toBe(key);
    expect(await keep(second)).toBe(true);
    expect(read(tls.keyFile)).not.toBe(key);
    expect(statSync(tls.keyFile).mode & 0o777).toBe(0o640);
    writeFileSync(tls.keyFile, key);
    expect([await keep(second), await keep(second), await keep(first)]).toEqual([true, false, false]);
    expect(generationOf(read(tls.certificateFile))).toBe(2);
    expect(namesIn(read(tls.certificateFile)).toSorted()).toEqual(["10.0.0.1", "localhost", "nats2.example.test"]);
  });
});
