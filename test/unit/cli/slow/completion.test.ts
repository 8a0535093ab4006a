import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { offeredValues } from "../../../../services/cli/completion/values.ts";
import { createShell } from "../../../../services/cli/shell.ts";
import { processTerminal } from "../../../../services/cli/terminal.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { baton } from "../baton.ts";
import { serveCluster } from "../fake-cluster.ts";

const directory = mkdtempSync(join(tmpdir(), "baton-completion-"));
afterAll(() => rmSync(directory, { recursive: true }));
const env = { HOME: directory, BATON_DIRECTORY: directory };
writeFileSync(join(directory, "agent.yaml"), 'floating: [{ address: 10.0.1.100 }, { address: "$(id)" }]');

describe("the values that completion offers", () => {
  it.each([
    ["address", "", ["203.0.113.10"]],
    ["any-address", "", ["10.0.1.100", "203.0.113.10"]],
    ["instance", "--to v", ["vm-a"]],
    ["instance...", "--standby vm-b,", ["vm-b,vm-a"]],
    ["instance...", "vm-a --to ", []],
    ["edge", "", ["gateways", "lan", "routed", "aws", "hetzner"]],
    ["remap", "", ["203.0.113.10", "r2", "r1"]],
    ["remap", "r1 ", []],
  ])("of the kind %s after %j are %j", async (kind, typed, values) => {
    const endpoint = `unix:${directory}/c.sock`;
    await using _cluster = await serveCluster(endpoint);
    const shell = createShell(processTerminal({}), env, systemClock, new AbortController().signal);
    expect(await offeredValues(shell, kind, ["--endpoint", endpoint, ...typed.split(" ")], 30_000)).toEqual(values);
  });

  it("are those of the host if the coordinator never answers", async () => {
    const silent = createServer((socket) => socket.resume().on("error", () => {})).listen(join(directory, "silent"));
    onTestFinished(() => void silent.close());
    await once(silent, "listening");
    const ran = await baton(["__complete", "any-address", ""], { ...env, BATON_ENDPOINT: `unix:${directory}/silent` });
    expect(ran).toEqual({ code: 0, out: "10.0.1.100\n", err: "" });
  });
});

describe("the script for bash", async () => {
  const { out: script } = await baton(["completion", "bash"]);
  const program = join(directory, "baton");

  function complete(typed: string, programText: string): string {
    writeFileSync(program, `#!/bin/sh\n${programText}`, { mode: 0o755 });
    const line = `${program} ${typed}`;
    const ask = `COMP_WORDBREAKS=' =:' COMP_LINE='${line}' COMP_POINT=${line.length}; _baton; echo "\${COMPREPLY[@]}"`;
    return spawnSync("bash", ["-c", `${script}${ask}`], { encoding: "utf8", timeout: 60_000 }).stdout;
  }

  it("passes endpoints and IPv6 addresses on whole", () => {
    expect(complete("remap --endpoint=c1:7400 2001:d", 'echo "$@" >"$0.args"; echo 2001:db8::10')).toBe("db8::10\n");
    expect(readFileSync(`${program}.args`, "utf8")).toBe("__complete address... remap --endpoint c1:7400 2001:d\n");
  });

  it("ends a baton that hangs", () => {
    expect(complete("remap 10.0.1.100 --to ", "exec sleep 120")).toBe("\n");
  });
});
