import { existsSync } from "node:fs";
import { join, relative } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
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
    expect(faults("src/core/remap/machine.ts", text)).toEqual([expect.stringContaining("is pure and must not import")]);
  });

  it.each([
    ['import { familyOf } from "../flow/address.ts";', 1],
    ['import { type IpAddress } from "../flow/address.ts";', 1],
    ['import type { IpAddress } from "../flow/address.ts";', 0],
  ])("forbids src/core/api to load a module of Node.js through another file: %s", (text, count) => {
    const address = { path: "src/core/flow/address.ts", text: 'import { isIPv4 } from "node:net";' };
    expect(findViolations([{ path: "src/core/api/views.ts", text }, address])).toMatchObject(
      Array(count).fill({ message: expect.stringContaining("so a browser must be able to") }),
    );
  });

  it("reports the line of a violation", () => {
    const text = 'import { a } from "./a.ts";\nimport { readFileSync } from "node:fs";\n';
    expect(faults("src/core/flow/flow.ts", text)).toEqual([
      "2: node:fs: src/core/flow is pure and must not import modules with side effects",
    ]);
  });

  it.each(["Date.now()", "Math.random()", "performance.now()", "process.env", "setTimeout(f, 1)", "new Date()"])(
    "forbids a pure folder to use %s",
    (code) => {
      expect(faults("src/core/remap/machine.ts", `export const a = ${code};`)).toEqual([
        expect.stringContaining("is pure: pass time"),
      ]);
    },
  );

  it("ignores comments and strings", () => {
    const text = '/* Date.now() */ export const a = "Math.random"; // setTimeout\n';
    expect(faults("src/core/remap/machine.ts", text)).toEqual([]);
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

  it("lets only the edges read the gateways", () => {
    expect(faults("src/core/remap/machine.ts", "world.gateways;")).toEqual([
      "1: world.gateways: ask the remap's edge instead (src/core/remap/edge.ts)",
    ]);
    expect(faults("src/core/remap/edges/edges.ts", "world.gateways;")).toEqual([]);
  });
});

describe("an import between folders", () => {
  /** Both folders must exist, so that no case outlives a move of its folder. */
  function messages(from: string, to: string): readonly string[] {
    expect([from, to].filter((folder) => !existsSync(join(repositoryRoot, folder)))).toEqual([]);
    const specifier = `./${relative(from, `${to}/b.ts`)}`;
    return faults(`${from}/a.ts`, `import { b } from "${specifier}";`).map((text) =>
      text.replace(`1: ${specifier}: `, ""),
    );
  }

  it.each([
    ["src/host/kernel", "src/cluster/bus", "src/host must not depend on src/cluster"],
    ["src/cluster/bus", "src/host/kernel", "src/cluster must not depend on src/host"],
    ["src/floating", "src/cluster/rpc", "src/floating must not depend on src/cluster"],
    ["src/cluster/rpc", "src/floating", "src/cluster must not depend on src/floating"],
    ["src/host/dataplane", "src/runtime", "src/host/dataplane is pure and may import only pure folders"],
    ["src/cluster/gossip", "src/runtime", "src/cluster/gossip is pure and may import only pure folders"],
    ["src/core/flow", "src/core/remap", "src/core/flow must not depend on src/core/remap"],
    ["src/floating", "src/agent", "src/floating must not depend on src/agent"],
    [
      "src/cluster/rpc/codec",
      "src/cluster/rpc/client",
      "src/cluster/rpc/codec must not depend on src/cluster/rpc/client",
    ],
    ["src/agent", "services/agent", "src/agent must not depend on services"],
    ["services/agent", "services/gateway", "a service must not import another; move what both need to src"],
    ["src/tracker", "src/cluster/gen", "only src/cluster/rpc and src/tracker/server may import generated code"],
    ["services/agent", "src/cluster/gen", "only src/cluster/rpc and src/tracker/server may import generated code"],
    ["services/lab", "test/check", "only tests may import tests"],
    ["services/lab/traffic", "src/core/flow", "traffic generators must not import baton"],
    ["test/system/socket-truth/truth", "test/support", "traffic generators must not import baton"],
    ["src/agent", "src/host", "the folder of src/host/b.ts is missing in layers.ts"],
    ["src/host", "src/agent", "the folder of src/host/a.ts is missing in layers.ts"],
  ])("is refused from %s to %s", (from, to, message) => {
    expect(messages(from, to)).toEqual([message]);
  });

  it.each([
    ["src/host/dataplane", "src/core/flow"],
    ["src/cluster/gossip/io", "src/runtime"],
    ["src/floating", "src/host/connections"],
    ["src/cluster/rpc/client", "src/cluster/rpc/codec"],
    ["src/cluster/rpc/codec", "src/cluster/gen"],
    ["src/tracker/server", "src/cluster/gen"],
    ["services/agent", "src/host/kernel"],
    ["services/cli", "services/agent"],
    ["services/lab/traffic", "services/lab/traffic"],
    ["services/lab/demo", "services/lab/traffic"],
  ])("is allowed from %s to %s", (from, to) => {
    expect(messages(from, to)).toEqual([]);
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
    expect(faults("src/coordinator/leader.ts", code)).toEqual([expect.stringMatching(/use (?:the )?Clock/)]);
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
});
