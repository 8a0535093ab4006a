import { spawnSync } from "node:child_process";
import { Command } from "commander";
import { describe, expect, it } from "vitest";
import { completionScripts, shellNames } from "../../../services/cli/completion/scripts.ts";
import { describeTree, lookUps } from "../../../services/cli/completion/tree.ts";
import { judgeGreeting } from "../../../services/cli/doctor/cluster.ts";
import { optionGroupsOf, withOptionGroups } from "../../../services/cli/option-groups.ts";
import { buildProgram } from "../../../services/cli/program.ts";
import { helpGroups } from "../../../services/cli/root-command.ts";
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
  "hosting",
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
      "baton drain",
      "baton resume",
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
      "baton floating init",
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
      "baton hosting",
      "baton nodes list",
      "baton nodes add",
      "baton nodes add-token",
      "baton nodes tokens",
      "baton nodes revoke-token",
      "baton nodes remove",
      "baton nodes retry",
      "baton nodes revoke",
      "baton nodes rotate-authority",
      "baton nodes require-certificates",
      "baton users list",
      "baton users add",
      "baton users revoke",
      "baton users export",
      "baton subscriptions list",
      "baton subscriptions show",
      "baton subscriptions set-aside",
      "baton subscriptions redeliver",
      "baton subscriptions discard",
      "baton subscriptions add",
      "baton subscriptions remove",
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

describe("the groups of options", () => {
  const long = commands.filter(([, { options }]) => options.length >= 10);

  it.each(long)("%s has headings, and leaves only general options for the last one", (_name, command) => {
    const groups = [...optionGroupsOf(command)];
    const [heading, others = []] = groups.at(-1) ?? [];
    const general = ["--json", "--endpoint", "--directory", "--nats", "--help"];
    expect(heading).toBe("Other options");
    expect(others.map(({ long = "" }) => long).filter((name) => !general.includes(name))).toEqual([]);
    expect(groups.filter(([, options]) => options.length > 8)).toEqual([]);
  });

  it("are printed in the order of their table, whatever the order of their declaration", () => {
    const command = new Command("try").option("--a").option("--b").option("--c").option("--d");
    const help = helpOf(withOptionGroups(command, { First: ["--d", "--b"], Second: ["--a"] }));
    expect(help.match(/^[\w ]+:$|--\w+/gm)?.join(" ")).toBe("First: --d --b Second: --a Other options: --c --help");
    expect(() => withOptionGroups(command, { First: ["--e"] })).toThrow("has no option --e");
  });
});

describe("the help on taking a host out of service", () => {
  const others = ["baton floating drain", "baton floating resume", "baton evacuate"];
  const groups = program.commands.map((command): [string, Command] => [`baton ${command.name()}`, command]);

  it.each(others)("of %s names the usual way", (name) => {
    expect(new Map(commands).get(name)?.description()).toMatch(/`baton (?:drain|resume)` is the usual way/);
  });

  it("of every other command recommends none of these", () => {
    const recommending = [...groups, ...commands].filter(([name, command]) =>
      others.some((other) => other !== name && helpOf(command).replaceAll(/\s+/g, " ").includes(other)),
    );
    expect(recommending.map(([name]) => name)).toEqual([]);
  });
});

describe("baton --help", () => {
  it("begins with the two ways to start, and fits a screen and a half", () => {
    const lines = helpOf(program).trimEnd().split("\n");
    expect(lines.slice(0, 5).join()).toMatch(/baton floating init.*baton init/);
    expect(lines.length).toBeLessThanOrEqual(36);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
  });

  it("has each command in one group", () => {
    const listed = Object.values(helpGroups).flatMap((rows) => Object.keys(rows).flatMap((row) => row.split(", ")));
    expect(listed.toSorted()).toEqual(program.commands.map((command) => command.name()).toSorted());
  });
});

describe("the parser", () => {
  /** The command that would run with its arguments and options, or else the error. */
  async function parsed(line: string): Promise<string> {
    const root = await buildProgram({ shell, finish: () => {}, handOver: () => {} });
    let text = "";
    const write = (part: string): void => {
      text += part;
    };
    for (const command of [root, ...root.commands]) command.configureOutput({ writeErr: write });
    for (const [name, leaf] of leavesOf(root, []))
      leaf
        .configureOutput({ writeErr: write })
        .action(() => write(`runs ${name} ${JSON.stringify([leaf.processedArgs, leaf.opts()])}`));
    await root.parseAsync(line.split(" "), { from: "user" }).catch(() => undefined);
    return text;
  }

  it.each([
    ["floating ad 10.0.1.100 --peer lb2", /^error: unknown command 'ad'\n\(Did you mean add\?\)/],
    ["floating status", /Did you mean baton status.*are list, init, add, drain/s],
    ["cluster shard", /Did you mean shards/],
    ["edges tset", /Did you mean test/],
    ["stauts", /Did you mean status/],
    ["nodes rm x", /^runs nodes remove/],
    ["addresses --instance vm-a", /^runs addresses list/],
    ["floating add 10.0.1.100 --peer lb2", /^runs floating add.*lb2/],
    ["addresses rm 10.0.1.100/33", /Expected an IP address/],
    ["addresses add 10.0.1.0/24 --instance vm-a", /not a network/],
    ["addresses set 10.0.1.255-10.0.2.1/16 10.0.2.0,10.0.0.9", /\[\["10.0.1.255","10.0.2.0","10.0.2.1","10.0.0.9"\]\]/],
    ["addresses set 2001:DB8::ffff-2001:db8::1:0", /\[\["2001:db8::ffff","2001:db8::1:0"\]\]/],
    ["addresses set 10.0.1.9-10.0.1.1", /lower address first/],
    ["addresses set 10.0.1.100-150", /two whole addresses/],
    ["addresses set 10.0.1.1-2001:db8::1", /of one family/],
    ["addresses set 10.0.0.0-10.0.15.255", /^runs/],
    ["addresses set 10.0.0.0-10.0.15.255 10.1.0.1", /at most 4,096 addresses in one command, not 4,097/],
    ["addresses set 2001:db8::-2001:db9::", /at most 4,096/],
    ["init --address 10.0.1.0/24", /not a network/],
    ["flows --peer 10.0.1.7/24", /^runs flows.*"10.0.1.0","length":24/],
    ["init --agents a --agents b,c", /^runs init.*"a,b,c"/],
    [
      "remaps cut r1 --client 10.0.1.7 --client 10.0.2.0/24",
      /^runs remaps cut.*"10.0.1.7","length":32.*"10.0.2.0","length":24/,
    ],
    ["addresses rm 10.0.1.0/31", /^runs/],
    ["remap 2001:DB8::10/64 --to vm-b", /^runs remap.*"2001:db8::10"/],
  ])("answers baton %s with %s", async (line, answer) => {
    expect(await parsed(line)).toMatch(answer);
  });

  it.each([
    ...["addresses add @ --instance a --private @", "addresses set @", "addresses take @", "addresses rm @"],
    ...["remap @ --to a", "remaps --address @", "flows @", "rehearse @", "edges test aws @ --to @"],
    ...["floating add @ --peer @ --local @", "floating wait @", "floating rm @", "cluster buckets @ 2"],
    ...["init --address @", "join @ token", "restore file --address @", "reconnect @", "config agent --control @"],
  ])("takes an address with its prefix length in baton %s", async (line) => {
    const plain = await parsed(line.replaceAll("@", "10.0.1.100"));
    expect(plain).toMatch(/^runs/);
    expect(await parsed(line.replaceAll("@", "10.0.1.100/24"))).toBe(plain);
  });
});

describe("completion", () => {
  const tree = describeTree(program);

  it("works in bash, and offers what fits the words typed so far", () => {
    const script = completionScripts.bash(tree);
    const complete = (...words: string[]) => {
      const line = ["false", ...words].join(" ");
      const ask = `${script}\nCOMP_LINE='${line}'; COMP_POINT=${line.length}; _baton; printf '%s\\n' "\${COMPREPLY[@]}"`;
      const { stdout, stderr } = spawnSync("bash", ["-c", ask], { encoding: "utf8" });
      expect(stderr).toBe("");
      return stdout.split("\n").filter((line) => line !== "");
    };
    expect(complete("rem")).toEqual(["remap", "remaps"]);
    expect(complete("remaps", "")).toEqual(expect.arrayContaining(["list", "watch", "deadline"]));
    expect(complete("remap", "203.0.113.10", "--on-deadline", "")).toEqual(["cut", "wait", "keep", "fail"]);
    expect(complete("remap", "203.0.113.10", "--dr")).toEqual(["--dry-run"]);
    expect(complete("remap", "203.0.113.10", "--to", "")).toEqual([]);
    expect(complete("completion", "")).toEqual(expect.arrayContaining([...shellNames]));
    expect(complete("cluster", "move", "7", "--t")).toEqual(["--to"]);
  });

  it("looks values up only for commands and options that exist", () => {
    const all = tree.flatMap(({ path, options }) => [path, ...options.map(({ flag }) => `${path} ${flag}`)]);
    expect(lookUps.flatMap(([, places]) => places).filter((place) => !all.includes(place))).toEqual([]);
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
