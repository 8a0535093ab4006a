/** A command loads only what it needs. These tests count modules; `npm run bench -- commands` measures the time. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { catalogue } from "../../../services/cli/catalogue.ts";
import { buildProgram, programFor } from "../../../services/cli/program.ts";
import { plainStart } from "../../../services/cli/services.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { baton } from "./baton.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-loading-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** `packages`: names of npm packages. `own`: paths from the repository's root. */
async function loadedBy(...args: string[]): Promise<{ code: number | null; packages: string[]; own: string[] }> {
  const list = join(directory, "modules");
  const hook = new URL("../../support/loaded-modules.ts", import.meta.url);
  const { code } = await baton(args, { NODE_OPTIONS: `--import=${hook}`, LOADED_MODULES: list, HOME: directory });
  const urls = readFileSync(list, "utf8").split("\n");
  const root = new URL("../../../", import.meta.url).href;
  const packages = urls.flatMap((url) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(url)?.[1] ?? []);
  const own = urls.filter((url) => url.startsWith(root)).map((url) => url.slice(root.length));
  return {
    code,
    packages: [...new Set(packages)].sort(),
    own: own.filter((path) => !path.startsWith("node_modules/")),
  };
}

describe("the modules that a process loads", () => {
  it("are the parser and a few small files for --help", async () => {
    const { code, packages, own } = await loadedBy("--help");
    expect({ code, packages }).toEqual({ code: 0, packages: ["commander"] });
    expect(own.length, own.join(" ")).toBeLessThanOrEqual(12);
  });

  it("are those of one command and of the client for remap", async () => {
    const endpoint = `unix:${join(directory, "no.sock")}`;
    const { code, packages, own } = await loadedBy("remap", "203.0.113.10", "--to", "vm-b", "--endpoint", endpoint);
    expect(code).toBe(4);
    expect(packages).toEqual(["@bufbuild/protobuf", "@grpc/grpc-js", "@js-sdsl/ordered-map", "commander", "zod"]);
    expect(own.filter((path) => path.startsWith("services/cli/commands/"))).toEqual(["services/cli/commands/remap.ts"]);
    expect(own.filter((path) => /^src\/(?:cluster\/bus|host\/kernel|coordinator|agent|gateway)/.test(path))).toEqual(
      [],
    );
    expect(own.length, own.join(" ")).toBeLessThanOrEqual(120);
  });

  it("have nothing of the commands for an agent", async () => {
    const { code, packages, own } = await loadedBy("agent", "--config", join(directory, "no.yaml"));
    expect(code).toBe(2);
    expect(own).toContain("services/agent/main.ts");
    expect(own.filter((path) => path.startsWith("services/cli/"))).toEqual([
      "services/cli/main.ts",
      "services/cli/services.ts",
    ]);
    expect(packages).not.toContain("commander");
    expect(own.filter((path) => /kubernetes|balanced/.test(path))).toEqual([]);
  });
});

describe("the shortcuts past the whole tree of commands", () => {
  const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);
  const host = { shell, finish: () => {}, handOver: () => {} };

  it("print the help that the whole tree prints", async () => {
    let whole = "";
    (await buildProgram(host))
      .configureOutput({ writeOut: (part) => (whole += part), getOutHelpWidth: () => 80 })
      .outputHelp();
    expect(await baton(["--help"])).toEqual({ code: 0, out: whole, err: "" });
  });

  it("find every command of the catalogue", async () => {
    for (const name of Object.keys(catalogue))
      expect((await programFor(host, name)).commands.map((command) => command.name())).toContain(name);
  });

  it("start a service without the parser only if nothing but its configuration is named", () => {
    expect(plainStart(["agent"])?.configFile).toBe("/etc/baton/agent.yaml");
    expect(plainStart(["gateway", "--config", "a.yaml"])).toMatchObject({
      service: { name: "gateway" },
      configFile: "a.yaml",
    });
    const others = [
      ["--config"],
      ["--config", "--version"],
      ["--config", "a.yaml", "--cleanup"],
      ["--help"],
      ["--cleanup", "--print-config"],
    ];
    for (const rest of others) expect(plainStart(["agent", ...rest]), rest.join(" ")).toBeUndefined();
  });
});
