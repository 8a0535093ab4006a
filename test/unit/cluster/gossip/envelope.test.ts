import { deflateRawSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { type EncryptionMode, Envelope, envelopeBytesMax } from "../../../../src/cluster/gossip/io/envelope.ts";
import { Keyring } from "../../../../src/cluster/gossip/io/keyring.ts";

const oldKey = Buffer.alloc(32, 1).toString("base64");
const newKey = Buffer.alloc(32, 2).toString("base64");

function keyring(...keys: string[]): Keyring {
  const parsed = Keyring.parse(keys);
  if (!parsed.ok) throw new Error(parsed.error);
  return parsed.value;
}

function envelope(mode: EncryptionMode, keys: string[] = [oldKey], label = "lab"): Envelope {
  return new Envelope({ label, mode, keyring: mode === "off" ? undefined : keyring(...keys) });
}

const payload = Buffer.from("who is alive?");
const read = (from: Envelope, to: Envelope): string => {
  const opened = to.open(from.wrap(payload, false), 1_500);
  return opened.ok ? Buffer.from(opened.payload).toString() : opened.fault;
};

describe("an envelope", () => {
  it("returns its payload, plain or encrypted", () => {
    expect(read(envelope("off"), envelope("off"))).toBe("who is alive?");
    expect(read(envelope("require"), envelope("require"))).toBe("who is alive?");
    expect(envelope("require").wrap(payload, false).includes("alive")).toBe(false);
  });

  it("adds at most `envelopeBytesMax` bytes", () => {
    const sealed = envelope("require", [oldKey], "x".repeat(32)).wrap(payload, false);
    expect(sealed.length - payload.length).toBe(envelopeBytesMax);
  });

  it("without encryption is refused if any of its bytes was changed", () => {
    const bytes = envelope("off").wrap(payload, false);
    for (let at = 0; at < bytes.length; at++) {
      const changed = Buffer.from(bytes);
      changed[at] = (changed[at] as number) ^ 0x10;
      expect(envelope("off").open(changed, 1_500).ok, `byte ${at}`).toBe(false);
    }
  });

  it("with encryption is refused if any of its bytes was changed, including its header and label", () => {
    const bytes = envelope("require").wrap(payload, false);
    for (let at = 0; at < bytes.length; at++) {
      const changed = Buffer.from(bytes);
      changed[at] = (changed[at] as number) ^ 1;
      expect(envelope("require").open(changed, 1_500).ok, `byte ${at}`).toBe(false);
    }
  });

  it("with the label of another cluster is refused", () => {
    expect(read(envelope("off", [], "lab"), envelope("off", [], "prod"))).toBe("label");
    expect(read(envelope("require", [oldKey], "lab"), envelope("require", [oldKey], "prod"))).toBe("label");
  });

  it("that was truncated at any place is refused", () => {
    for (const mode of ["off", "require"] as const) {
      const bytes = envelope(mode).wrap(payload, false);
      for (let length = 0; length < bytes.length; length++)
        expect(envelope(mode).open(bytes.subarray(0, length), 1_500).ok).toBe(false);
    }
  });

  it("with a decompression bomb is refused without being unpacked completely", () => {
    const bomb = Buffer.alloc(50_000_000);
    const bytes = envelope("off").wrap(bomb, true);
    expect(bytes.length).toBeLessThan(60_000);
    expect(deflateRawSync(bomb).length).toBeLessThan(60_000);
    expect(envelope("off").open(bytes, 1_000_000)).toEqual({ ok: false, fault: "size" });
    expect(envelope("off").open(bytes, 50_000_000).ok).toBe(true);
  });

  it("is accepted or refused according to the encryption modes of sender and receiver", () => {
    const modes = ["off", "accept", "send", "require"] as const;
    const table = modes.map((from) => modes.map((to) => read(envelope(from), envelope(to)) === "who is alive?"));
    expect(table).toEqual([
      [true, true, true, false],
      [true, true, true, false],
      [false, true, true, true],
      [false, true, true, true],
    ]);
  });

  it("stays readable while a key is replaced on one member after another", () => {
    const steps = [[oldKey], [oldKey, newKey], [newKey, oldKey], [newKey]];
    for (let step = 0; step + 1 < steps.length; step++) {
      const [before, after] = [envelope("require", steps[step]), envelope("require", steps[step + 1])];
      expect([read(before, after), read(after, before)]).toEqual(["who is alive?", "who is alive?"]);
    }
    expect(read(envelope("require", [oldKey]), envelope("require", [newKey]))).toBe("sealed");
  });

  it("can't have a key of another size", () => {
    const parsed = Keyring.parse([oldKey, "c2hvcnQ="]);
    expect(parsed).toEqual({ ok: false, error: expect.stringContaining("key 2 is not base64 of 32 bytes") });
  });
});
