import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { loadConfig, parseConfig, printConfig } from "../../../src/runtime/config.ts";
import { addressField, nameField } from "../../../src/runtime/config-fields.ts";

const schema = z.strictObject({
  name: z.string(),
  listen: z.strictObject({ host: z.string().default("127.0.0.1"), port: z.number().int().min(1).max(65_535) }),
  nats: z.strictObject({ servers: z.array(z.string()).min(1), password: z.string().optional() }).optional(),
  level: z.enum(["info", "debug"]).default("info"),
  markMask: z.number().default(1),
});

const whole = ["name: gw1", "listen:", "  port: 7400", "nats:", "  servers: [a, b]", ""].join("\n");

function parse(text: string, env: NodeJS.ProcessEnv = {}) {
  return parseConfig(schema, { file: "gw.yaml", text, env });
}

describe("a configuration", () => {
  it("is returned with its defaults if it is valid", () => {
    expect(parse(whole)).toEqual({
      ok: true,
      value: {
        name: "gw1",
        listen: { host: "127.0.0.1", port: 7400 },
        nats: { servers: ["a", "b"] },
        level: "info",
        markMask: 1,
      },
    });
  });

  it.each([
    ["a wrong type", whole.replace("7400", "many"), ['gw.yaml:3:3: listen.port: expected number, found "many"']],
    ["a number out of range", whole.replace("7400", "0"), ["gw.yaml:3:3: listen.port: expected at least 1, found 0"]],
    ["a missing setting", whole.replace("name: gw1\n", ""), ["gw.yaml:1:1: name: expected string, found nothing"]],
    [
      "a missing setting of a section",
      whole.replace("port", "host"),
      [
        "gw.yaml:2:1: listen.port: expected number, found nothing",
        "gw.yaml:3:3: listen.host: expected string, found 7400",
      ],
    ],
    [
      "an unknown setting",
      whole.replace("  port", "  prot: 1\n  port"),
      ["gw.yaml:3:3: listen.prot: unknown setting; the documentation lists the valid ones"],
    ],
    [
      "a value that is not among the valid ones",
      `${whole}level: loud\n`,
      ['gw.yaml:6:1: level: expected one of "info", "debug", found "loud"'],
    ],
    [
      "a wrong entry in a list",
      whole.replace("[a, b]", "[a, 7]"),
      ["gw.yaml:5:16: nats.servers[1]: expected string, found 7"],
    ],
    [
      "an empty list",
      whole.replace("[a, b]", "[]"),
      ["gw.yaml:5:3: nats.servers: expected at least 1 entries, found []"],
    ],
    ["a list instead of a map", "- a\n", ['gw.yaml:1:1: expected a map of settings, found ["a"]']],
  ])("with %s is refused with place, setting, expected and found value", (_what, text, errors) => {
    const loaded = parse(text);
    expect(loaded.ok ? [] : [...loaded.errors].sort()).toEqual([...errors].sort());
  });

  it("that is not YAML is refused with line and column", () => {
    const loaded = parse("name: gw1\nlisten: {port: 1\n");
    expect(loaded).toMatchObject({ ok: false, errors: [expect.stringMatching(/^gw\.yaml:\d+:\d+: not YAML: /)] });
  });

  it("is refused without printing the values of secrets", () => {
    const loaded = parse(whole.replace("nats:", "nats:\n  password: 1234"));
    expect(loaded).toEqual({
      ok: false,
      errors: ["gw.yaml:5:3: nats.password: expected string, found a value that is not shown"],
    });
  });

  it("that can't be read is refused with the cause and the next step", () => {
    const loaded = loadConfig(schema, "/nowhere/gw.yaml", {});
    expect(loaded.ok ? "" : loaded.errors[0]).toMatch(/^\/nowhere\/gw\.yaml: can't be read: ENOENT.*--config$/);
  });

  it.each([
    ["UTF-8", Buffer.from(whole)],
    ["UTF-8 with a byte order mark", Buffer.from(`\ufeff${whole}`)],
    ["UTF-16LE", Buffer.from(whole, "utf16le")],
    ["UTF-16LE with a byte order mark and CRLF", Buffer.from(`\ufeff${whole.replaceAll("\n", "\r\n")}`, "utf16le")],
    ["UTF-16BE", Buffer.from(whole, "utf16le").swap16()],
    ["UTF-16BE with a byte order mark", Buffer.from(`\ufeff${whole}`, "utf16le").swap16()],
  ])("is read from a file in %s", (_encoding, bytes) => {
    const directory = mkdtempSync(join(tmpdir(), "baton-config-"));
    try {
      writeFileSync(join(directory, "gw.yaml"), bytes);
      expect(loadConfig(schema, join(directory, "gw.yaml"), {})).toEqual(parse(whole));
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it("accepts choices in upper case", () => {
    expect(parse(`${whole}level: DEBUG\n`)).toMatchObject({ ok: true, value: { level: "debug" } });
    expect(parse(whole, { BATON_LEVEL: "Debug" })).toMatchObject({ ok: true, value: { level: "debug" } });
  });

  it.each([
    [
      "name: gw1",
      "name:\u00a0gw1",
      "gw.yaml:1:6: the line contains a no-break space (U+00A0): replace it by a normal space",
    ],
    [
      "  port",
      "\u00a0\u00a0port",
      "gw.yaml:3:1: the line contains a no-break space (U+00A0): replace it by a normal space",
    ],
    ["7400", "\u201c7400\u201d", "gw.yaml:3:9: the line contains a typographic quotation mark (U+201C)"],
  ])("that fails because of a character that looks like another names it (%j as %j)", (right, wrong, message) => {
    const loaded = parse(`${whole}# comments may\u00a0contain it`.replace(right, wrong));
    expect(loaded.ok ? "" : loaded.errors[0]).toContain(message);
  });

  it("describes the expected text in words", () => {
    const named = z.strictObject({ name: nameField });
    const loaded = parseConfig(named, { file: "f", text: "name: VM_A\n", env: {} });
    const expected = 'f:1:1: name: expected 1 to 63 characters of a-z, 0-9 and -, not starting with -, found "VM_A"';
    expect(loaded).toEqual({ ok: false, errors: [expected] });
  });
});

describe("the environment", () => {
  it("overrides settings by section and key, and converts values to the setting's type", () => {
    const loaded = parse(whole, {
      BATON_NAME: "7",
      BATON_LISTEN_PORT: "99",
      BATON_NATS_SERVERS: "c, d",
      BATON_MARK_MASK: "0x0fff0000",
      BATON_ENDPOINT: "unix:/somewhere/else",
    });
    expect(loaded).toMatchObject({
      ok: true,
      value: { name: "7", listen: { port: 99 }, nats: { servers: ["c", "d"] }, markMask: 0x0fff0000 },
    });
  });

  it("creates sections that the file omits", () => {
    expect(parse("name: gw1\n", { BATON_LISTEN_PORT: "99" })).toMatchObject({
      ok: true,
      value: { listen: { port: 99 } },
    });
    expect(parse("", { BATON_LISTEN_PORT: "99", BATON_NAME: "x" })).toMatchObject({ ok: true });
  });

  it("is named in errors about its values", () => {
    expect(parse(whole, { BATON_LISTEN_PORT: "many" })).toEqual({
      ok: false,
      errors: ['environment BATON_LISTEN_PORT: listen.port: expected number, found "many"'],
    });
  });
});

describe("a printed configuration", () => {
  const printed = z.strictObject({
    name: z.string(),
    at: z.codec(z.string(), z.number(), { decode: Number, encode: String }),
    size: z.int().default(3),
    nats: z.strictObject({ servers: z.array(z.string()), password: z.string().optional() }),
    keys: z.array(z.string()).default([]),
  });
  const text = "name: gw1\nat: '7'\nnats: { servers: ['nats://me:x@a:1', b], password: x }\n";

  it("can be loaded again, with its defaults, if it contains no secrets", () => {
    const clear = text.replace("me:x@", "").replace(", password: x", "");
    const loaded = parseConfig(printed, { file: "f", text: clear, env: {} });
    if (!loaded.ok) throw new Error(loaded.errors.join());
    const again = printConfig(printed, loaded.value);
    expect(parseConfig(printed, { file: "f", text: again, env: {} })).toEqual(loaded);
    expect(again).toContain("size: 3");
    expect(again).toContain("keys: []");
  });

  it("does not contain secrets or the credentials in a URL", () => {
    const loaded = parseConfig(printed, { file: "f", text, env: {} });
    if (!loaded.ok) throw new Error(loaded.errors.join());
    const lines = printConfig(printed, loaded.value);
    expect(lines).not.toMatch(/\bx\b|\bme\b/);
    expect(lines).toContain("nats://(hidden)@a:1");
    expect(lines).toContain("password: (hidden)");
    expect(lines).toContain("name: gw1");
  });
});

describe("a configuration whose meaning is clear", () => {
  const lenient = z.strictObject({ fastPath: z.boolean(), shards: z.int(), address: addressField });
  const read = (text: string) => parseConfig(lenient, { file: "a.yaml", text, env: {} });

  it("may have no for false, a number in quotes, and an address with /32", () => {
    expect(read('fastPath: No\nshards: "32"\naddress: 203.0.113.10/32\n')).toEqual({
      ok: true,
      value: { fastPath: false, shards: 32, address: "203.0.113.10" },
    });
  });

  it("is refused with a network for an address, or another word for a truth value", () => {
    expect(read('fastPath: maybe\nshards: ""\naddress: 2001:db8::/32\n')).toMatchObject({ errors: { length: 3 } });
  });

  it("may end its lines with CR alone", () => {
    const directory = mkdtempSync(join(tmpdir(), "baton-config-"));
    const file = join(directory, "gw.yaml");
    writeFileSync(file, whole.replaceAll("\n", "\r"));
    const loaded = loadConfig(schema, file, {});
    rmSync(directory, { recursive: true });
    expect(loaded).toEqual(parse(whole));
  });
});

describe("a malformed configuration", () => {
  const nested = Array.from({ length: 11 }, (_, at) => `a${at + 1}: &a${at + 1} [${Array(9).fill(`*a${at}`)}]`);

  it.each([
    ["nested aliases", ["a0: &a0 [x]", ...nested].join("\n"), "repeats more than 100 values"],
    ["an alias within its anchor", "name: &a [*a]", "lies within it"],
    ["an alias without an anchor", "name: *a", "has no anchor"],
    ["a repeated key", `${whole}name: gw2`, "gw.yaml:6:1: not YAML: Map keys must be unique"],
    ["a second document", `${whole}---\n`, "gw.yaml:6:1: a second document"],
    ["escape codes in a key", `${whole}"k\\e[2J\\nx": 1`, "k\\u001b[2J\\u000ax: unknown setting"],
  ])("is refused with one line for %s", (_, text, message) => {
    expect(parse(text)).toEqual({ ok: false, errors: [expect.stringContaining(message)] });
  });

  it("is refused with the first errors and the number of the others", () => {
    const loaded = parse(whole + Array.from({ length: 20_000 }, (_, at) => `k${at}: v\n`).join(""));
    expect(loaded).toMatchObject({ errors: { length: 31, 30: "gw.yaml: 19970 more errors" } });
  });
});
