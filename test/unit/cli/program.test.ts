import { spawnSync } from "node:child_process";
import type { Command } from "commander";
import { describe, expect, it } from "vitest";
import { completionScripts, shellNames } from "../../../services/cli/completion/scripts.ts";
import { describeTree } from "../../../services/cli/completion/tree.ts";
import { judgeGreeting } from "../../../services/cli/doctor/cluster.ts";
import { buildProgram } from "../../../services/cli/program.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { natsAddress } from "../../../src/runtime/endpoint.ts";

const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);
const program = await buildProgram({ shell, finish: () => {}, handOver: () => {} });

function leavesOf(command: Command, path: readonly string[]): [string, Command][] {
  if (command.commands.length === 0) return [[path.join(" "), command]];
  return command.commands.flatMap((child) => leavesOf(child, [...path, child.name()]));
}

const commands = leavesOf(program, ["baton"]);
const services = ["agent", "gateway", "tracker", "coordinator"];
const labPrograms = ["demo", "lab"];
/** They work on this host, and need no coordinator's endpoint. */
const local = [
  "init",
  "join",
  "backup",
  "restore",
  "reconnect",
  "edges",
  "rehearse",
  "drain-at-shutdown",
  "addresses take",
];
const asking = commands.filter(
  ([name]) =>
    ![...services, ...labPrograms, ...local, "completion", "config", "floating"].some((start) =>
      `${name} `.startsWith(`baton ${start} `),
    ),
);

function helpOf(command: Command): string {
  let text = "";
  command.configureOutput({ writeOut: (part) => (text += part) });
  command.outputHelp();
  return text;
}

describe("the command tree", () => {
  it("has the commands that scripts use", () => {
    expect(commands.map(([name]) => name)).toEqual([
      "baton status",
      "baton console",
      "baton addresses list",
      "baton addresses add",
      "baton addresses set",
      "baton addresses take",
      "baton addresses rm",
      "baton instances list",
      "baton instances rm",
      "baton instances cordon",
      "baton instances uncordon",
      "baton gateways list",
      "baton gateways rm",
      "baton remap",
      "baton evacuate",
      "baton remaps list",
      "baton remaps show",
      "baton remaps watch",
      "baton remaps abort",
      "baton remaps cut",
      "baton remaps release",
      "baton remaps deadline",
      "baton remaps share",
      "baton evacuations list",
      "baton evacuations show",
      "baton evacuations watch",
      "baton evacuations stop",
      "baton edges test",
      "baton edges run",
      "baton rehearse",
      "baton floating list",
      "baton floating add",
      "baton floating drain",
      "baton floating resume",
      "baton floating wait",
      "baton floating history",
      "baton floating rm",
      "baton drain-at-shutdown",
      "baton flows",
      "baton cluster members",
      "baton cluster begin-anew",
      "baton cluster shards",
      "baton cluster move",
      "baton cluster buckets",
      "baton init",
      "baton join",
      "baton nodes list",
      "baton nodes add",
      "baton nodes remove",
      "baton nodes retry",
      "baton nodes revoke",
      "baton nodes rotate-authority",
      "baton nodes require-certificates",
      "baton users list",
      "baton users add",
      "baton users revoke",
      "baton users export",
      "baton gossip rotate-key",
      "baton backup",
      "baton restore",
      "baton reconnect",
      "baton doctor",
      "baton config",
      "baton completion",
      "baton agent",
      "baton gateway",
      "baton tracker",
      "baton coordinator",
      "baton demo",
      "baton lab",
    ]);
  });

  it.each(commands)("%s has help with an example", (name, command) => {
    expect(helpOf(command)).toMatch(new RegExp(`Examples:\\n {2}${name}\\b`));
  });

  it.each(asking)("%s accepts --json and --endpoint", (_name, command) => {
    expect(command.options.map((option) => option.long)).toEqual(expect.arrayContaining(["--json", "--endpoint"]));
  });

  it.each(local.map((name) => (name === "edges" ? "edges test" : name)))("baton %s accepts --json", (name) => {
    const options = commands.find(([path]) => path === `baton ${name}`)?.[1].options ?? [];
    expect(options.map((option) => option.long)).toContain("--json");
  });

  it("shows the exit codes of a command if they have a special meaning", () => {
    const help = (name: string) => commands.filter(([path]) => path === name).map(([, command]) => helpOf(command))[0];
    expect(help("baton doctor")).toContain("Exit codes: 0 no check failed, 1 a check failed.");
    expect(help("baton gateways list")).not.toContain("Exit codes");
  });
});

describe("completion", () => {
  const tree = describeTree(program);

  it("works in bash, and offers what fits the words typed so far", () => {
    const script = completionScripts.bash(tree);
    const complete = (...words: string[]) => {
      const list = ["baton", ...words].map((word) => `'${word}'`).join(" ");
      const ask = `${script}\nCOMP_WORDS=(${list}); COMP_CWORD=${words.length}; _baton; printf '%s\\n' "\${COMPREPLY[@]}"`;
      const { stdout, stderr } = spawnSync("bash", ["-c", ask], { encoding: "utf8" });
      expect(stderr).toBe("");
      return stdout.split("\n").filter((line) => line !== "");
    };
    expect(complete("rem")).toEqual(["remap", "remaps"]);
    expect(complete("remaps", "")).toEqual(expect.arrayContaining(["list", "watch", "deadline"]));
    expect(complete("remap", "203.0.113.10", "--on-deadline", "")).toEqual(["cut", "wait", "keep"]);
    expect(complete("remap", "203.0.113.10", "--dr")).toEqual(["--dry-run"]);
    expect(complete("remap", "203.0.113.10", "--to", "")).toEqual([]);
    expect(complete("completion", "")).toEqual(expect.arrayContaining([...shellNames]));
    expect(complete("cluster", "move", "7", "--t")).toEqual(["--to"]);
  });

  it("contains every command and option for zsh and fish", () => {
    for (const name of ["zsh", "fish"] as const) {
      const script = completionScripts[name](tree);
      for (const node of tree) for (const { flag } of node.options) expect(script).toContain(flag.slice(2));
      expect(script).toContain("addresses add");
      expect(script.endsWith("\n")).toBe(true);
    }
  });
});

describe("baton doctor", () => {
  it("recognizes a NATS server by its first message, and requires JetStream", () => {
    const greet = (info: object) => judgeGreeting("n:4222", `INFO ${JSON.stringify(info)} \r\n`);
    expect(greet({ version: "2.10.27", jetstream: true })).toMatchObject({
      state: "ok",
      found: "n:4222, version 2.10.27, JetStream",
    });
    expect(greet({ version: "2.9.10", jetstream: true, cluster: "c" })).toMatchObject({
      state: "limited",
      next: expect.stringContaining("2.11.5 or newer"),
    });
    expect(greet({ version: "2.12.0", jetstream: true, cluster: "c" })).toMatchObject({ state: "ok" });
    expect(greet({ version: "2.10.27" })).toMatchObject({
      state: "failed",
      next: expect.stringContaining("jetstream { store_dir"),
    });
    expect(judgeGreeting("n:4222", "SSH-2.0-OpenSSH\r\n")).toMatchObject({ state: "failed" });
    expect(judgeGreeting("n:4222", "INFO {broken\r\n")).toMatchObject({ state: "failed" });
  });

  it("parses the addresses of NATS servers as NATS clients do", () => {
    expect(natsAddress("nats://10.77.0.21:4333")).toEqual({ host: "10.77.0.21", port: 4333 });
    expect(natsAddress("nats://me:secret@[fd77::21]/")).toEqual({ host: "fd77::21", port: 4222 });
    expect(natsAddress("nats1")).toEqual({ host: "nats1", port: 4222 });
    expect(natsAddress("[fd77::21]:4222")).toEqual({ host: "fd77::21", port: 4222 });
  });
});
