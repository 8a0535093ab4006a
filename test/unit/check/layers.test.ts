import { describe, expect, it } from "vitest";
import { findViolations } from "../../check/layers.ts";

function faults(path: string, text: string): readonly string[] {
  return findViolations([{ path, text }]).map(({ line, message }) => `${line}: ${message}`);
}

describe("the check of imports", () => {
  it.each([
    ["a Node.js module", 'import { readFileSync } from "node:fs";'],
    ["a package", 'import { connect } from "nats";'],
    ["a module for its side effects", 'import "pino";'],
    ["a module dynamically", 'const fs = await import("node:fs");'],
    ["a module on several lines", 'import {\n  readFileSync,\n  statSync,\n} from "node:fs";'],
    ["a type of a package", 'import type { Logger } from "pino";'],
    ["something that it exports again", 'export { readFileSync } from "node:fs";'],
  ])("forbids a pure folder to import %s", (_, text) => {
    expect(faults("src/core/remap/machine.ts", text)).toHaveLength(1);
  });

  it.each([
    ['import { familyOf } from "../flow/address.ts";', 1],
    ['import { type IpAddress } from "../flow/address.ts";', 1],
    ['import type { IpAddress } from "../flow/address.ts";', 0],
  ])("forbids src/core/api to load a module of Node.js through another file: %s", (text, count) => {
    const address = { path: "src/core/flow/address.ts", text: 'import { isIPv4 } from "node:net";' };
    expect(findViolations([{ path: "src/core/api/views.ts", text }, address])).toHaveLength(count);
  });

  it("reports the line of a violation", () => {
    const text = 'import { a } from "./a.ts";\nimport { readFileSync } from "node:fs";\n';
    expect(faults("src/core/flow/flow.ts", text)).toEqual([
      "2: node:fs: src/core/flow is pure and must not import modules with side effects",
    ]);
  });

  it.each(["../kernel/nft.ts", "../runtime/log.ts", "../../services/agent/main.ts"])(
    "forbids a pure folder to import %s",
    (specifier) => {
      expect(faults("src/host/dataplane/ruleset.ts", `import { a } from "${specifier}";`)).toHaveLength(1);
    },
  );

  it.each(["Date.now()", "Math.random()", "performance.now()", "process.env", "setTimeout(f, 1)", "new Date()"])(
    "forbids a pure folder to use %s",
    (code) => {
      expect(faults("src/core/remap/machine.ts", `export const a = ${code};`)).toHaveLength(1);
    },
  );

  it("ignores comments and strings", () => {
    const text = '/* Date.now() */ export const a = "Math.random"; // setTimeout\n';
    expect(faults("src/core/remap/machine.ts", text)).toEqual([]);
  });

  it("allows a pure folder to import an earlier folder", () => {
    expect(faults("src/core/remap/machine.ts", 'import { a } from "../flow/flow.ts";')).toEqual([]);
  });

  it("forbids an import against the order of the folders", () => {
    expect(faults("src/core/flow/flow.ts", 'import { a } from "../remap/machine.ts";')).toHaveLength(1);
    expect(faults("src/cluster/rpc/codec/enums.ts", 'import { a } from "../client/client.ts";')).toHaveLength(1);
    expect(faults("src/cluster/rpc/client/client.ts", 'import { a } from "../codec/enums.ts";')).toEqual([]);
  });

  it("reports an import cycle once, also if it contains only type imports", () => {
    const file = (name: string, other: string) => ({
      path: `src/core/flow/${name}.ts`,
      text: `import type { A } from "./${other}.ts";`,
    });
    expect(findViolations([file("a", "b"), file("b", "c"), file("c", "a"), file("d", "a")])).toEqual([
      {
        path: "src/core/flow/c.ts",
        line: 1,
        message: expect.stringContaining("src/core/flow/a.ts -> src/core/flow/b.ts -> src/core/flow/c.ts"),
      },
    ]);
  });

  it("forbids src to import services, and services to import each other", () => {
    expect(faults("src/host/kernel/nft.ts", 'import { a } from "../../src/agent/config.ts";')).toHaveLength(1);
    expect(faults("services/agent/main.ts", 'import { a } from "../gateway/main.ts";')).toHaveLength(1);
    expect(faults("services/agent/main.ts", 'import { a } from "../../src/host/kernel/nft.ts";')).toEqual([]);
    expect(faults("services/cli/main.ts", 'import { a } from "../agent/main.ts";')).toEqual([]);
  });

  it("allows only src/cluster/rpc to import generated code", () => {
    const text = 'import { Remap } from "../gen/baton/v1/remap.ts";';
    expect(faults("src/cluster/rpc/remap-codec.ts", text)).toEqual([]);
    expect(faults("src/cluster/bus/publisher.ts", text)).toHaveLength(1);
    expect(
      faults("services/agent/main.ts", 'import { Remap } from "../../src/cluster/gen/baton/v1/remap.ts";'),
    ).toHaveLength(1);
  });

  it("forbids imports from test in all other folders", () => {
    expect(faults("services/lab/main.ts", 'import { a } from "../../test/check/files.ts";')).toHaveLength(1);
  });

  it("forbids the measuring client to import anything else of baton", () => {
    expect(
      faults("services/lab/traffic/client.ts", 'import { a } from "../../../src/core/flow/flow.ts";'),
    ).toHaveLength(1);
    expect(faults("services/lab/traffic/client.ts", 'import { a } from "./protocol.ts";')).toEqual([]);
    expect(faults("services/lab/demo/main.ts", 'import { a } from "../traffic/driver.ts";')).toEqual([]);
  });

  it("reports an import from an unknown folder", () => {
    expect(faults("src/cluster/rpc/server.ts", 'import { a } from "../nowhere/a.ts";')).toHaveLength(1);
  });
});

describe("the check of time", () => {
  it.each([
    "Date.now();",
    "new Date();",
    "performance.now();",
    "process.hrtime.bigint();",
    "setTimeout(f, 1);",
    "setInterval(f, 1);",
    "const later = setImmediate;",
    "AbortSignal.timeout(1);",
    "systemClock.nowMs();",
    "sharedNowMs();",
    "await sleep(1, signal);",
    "await waitFor(f, options);",
    "await retry(() => f(clock.nowMs()), { signal });\nf({ clock });",
    "await eachInSlices(items, f, { sliceMs });",
    'import { sleep as pause } from "../runtime/retry.ts";',
    'import { scheduler } from "node:timers/promises";',
  ])("forbids the coordinator to use %s", (code) => {
    expect(faults("src/coordinator/leader.ts", code)).toHaveLength(1);
  });

  it.each([
    "await clock.sleep(1, clock.timeout(2));",
    "new Date(clock.nowMs());",
    "await retry(() => f(g()), { signal, clock });",
    "await eachInSlices(items, f, { clock: this.#clock, sliceMs });",
  ])("allows the coordinator to use %s", (code) => {
    expect(faults("src/coordinator/leader.ts", code)).toEqual([]);
  });

  it("allows timers in the lease thread, but not in the rest of the election", () => {
    expect(faults("src/coordinator/election/lease-thread.ts", "setInterval(f, 1);")).toEqual([]);
    expect(faults("src/coordinator/election/lease-writer.ts", "setInterval(f, 1);")).toHaveLength(1);
  });

  it("allows AbortSignal.timeout only in tests", () => {
    const code = "AbortSignal.timeout(1);";
    expect(faults("src/tracker/tracker.ts", code)).toHaveLength(1);
    expect(faults("services/cli/main.ts", code)).toHaveLength(1);
    expect(faults("test/support/tracker.ts", code)).toEqual([]);
  });
});
