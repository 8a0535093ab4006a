/** The same thing has the same option in every command, and a wrong guess gets the right command. */
import { describe, expect, it } from "vitest";
import { guesses } from "../../../services/cli/guesses.ts";
import { buildProgram } from "../../../services/cli/program.ts";
import { type ProgramOf, runProgram } from "../../../services/cli/run-program.ts";
import { singlePortsOption } from "../../../services/cli/shared-options.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal, type Terminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { socketDirectory } from "../cluster/rpc/fake-remaps.ts";
import { cutRemap, drainingRemap } from "../cluster/rpc/remap-samples.ts";
import { leavesOf } from "../docs/command-tree.ts";
import { type FakeCluster, flow, serveCluster } from "./fake-cluster.ts";

const { signal } = new AbortController();
const shell = createShell(processTerminal({}), {}, systemClock, signal);
const commands = leavesOf(await buildProgram({ shell, finish: () => {}, handOver: () => {} }), []);

function optionsLike(flags: RegExp) {
  const found = commands.flatMap(([name, { options }]) =>
    options.filter((option) => flags.test(option.flags)).map((option) => [name, option.long, option] as const),
  );
  expect(found.length).toBeGreaterThan(1);
  return found;
}

/** `answer`: what the user at a terminal says. Without it there is no terminal. */
async function run(line: string, fake?: FakeCluster, answer?: boolean) {
  using directory = socketDirectory();
  const endpoint = directory.endpoint("c.sock");
  await using cluster = fake && (await serveCluster(endpoint, fake));
  let text = "";
  const write = (part: unknown): void => {
    text += `${typeof part === "string" ? part : JSON.stringify(part)}\n`;
  };
  const confirm = async (question: string): Promise<boolean> => {
    write(question);
    return answer === true;
  };
  const terminal: Terminal = {
    ...shell.terminal,
    live: false,
    interactive: answer !== undefined,
    lines: write,
    json: write,
    note: write,
    confirm,
  };
  const programOf: ProgramOf = async (host) => {
    const program = await buildProgram(host);
    for (const command of [program, ...program.commands]) command.configureOutput({ writeErr: write });
    return program;
  };
  const code = await runProgram(
    programOf,
    { ...shell, terminal, env: { BATON_ENDPOINT: endpoint } },
    line.split(" "),
    () => {},
  );
  return { code, text, called: cluster?.asked.map(({ method }) => method) };
}

describe("the command tree", () => {
  it.each(optionsLike(/--yes/))("%s takes -y for %s", (_name, _long, option) => {
    expect(option.short).toBe("-y");
  });

  it.each(optionsLike(/--on-deadline/))("%s takes all values of %s", (_name, _long, option) => {
    expect(option.argChoices).toEqual(["cut", "wait", "keep", "fail"]);
  });

  it.each(optionsLike(/--client|--peer <addresses>/))("%s takes both names of %s", (_name, _long, option) => {
    expect([option.short, option.long]).toEqual(["--peer", "--client"]);
    expect(option.parseArg?.("[2001:db8::1], 10.0.1.0/24", undefined)).toHaveLength(2);
  });

  it.each(optionsLike(/--ports? <ports>/))("%s takes both names of %s", (_name, _long, option) => {
    expect([option.short, option.long].sort()).toEqual(["--port", "--ports"]);
  });

  it.each(optionsLike(/<ports>/))("%s takes every form of a port in %s", (_name, _long, option) => {
    for (const text of ["443", "tcp/443", "443/TCP", "udp/5000-5009", "80, 443"])
      expect(option.parseArg?.(text, undefined)).not.toHaveLength(0);
    for (const text of ["", "0", "65536", "https", "9-8"])
      expect(() => option.parseArg?.(text, undefined)).toThrow("Expected");
  });
});

it("a remap takes a bare port for TCP and UDP, and refuses a long range", () => {
  const parse = (text: string) => singlePortsOption("").parseArg?.(text, undefined);
  expect(parse("443,tcp/80-81")).toEqual(["tcp/80", "tcp/81", "tcp/443", "udp/443"]);
  expect(() => parse("all")).toThrow("at most 64 ports");
});

it.each(guesses)("baton %s leads to baton %s", async (typed, meant) => {
  expect(commands.some(([name]) => `${name} `.startsWith(`${meant} `))).toBe(true);
  const { code, text } = await run(`${typed} 10.0.1.100`);
  expect([code, ...text.split("\n").slice(0, 2)]).toEqual([
    2,
    `error: unknown command '${typed}'`,
    `(Did you mean baton ${meant}?)`,
  ]);
});

describe("baton remap --on-deadline fail", () => {
  const remap = "remap 203.0.113.10 --to vm-b --on-deadline fail";

  it("exits with 1 at the deadline, and leaves the remap alone", async () => {
    const { code, text, called } = await run(`${remap} --deadline 1ms`, { watched: [drainingRemap] });
    expect([code, text]).toEqual([1, expect.stringContaining("the deadline has passed, and the drain continues")]);
    expect(called?.filter((method) => method !== "watchRemap")).toEqual(["createRemap"]);
  });

  it("exits with 0 if the remap ends in time", async () => {
    expect(await run(`${remap} --deadline 30d`, { watched: [cutRemap], holder: "vm-b" })).toMatchObject({
      code: 0,
      called: expect.arrayContaining(["watchRemap"]),
    });
  });

  it.each(["", " --deadline 1m --wait draining"])("refuses %j", async (more) => {
    expect(await run(remap + more, {})).toMatchObject({ code: 2, called: [] });
  });
});

describe("baton addresses rm", () => {
  const rm = "addresses rm 203.0.113.10";

  it.each<[string, FakeCluster]>([
    ["has broken 2 open connections", { flows: [flow, flow] }],
    ["had no open connections", { flows: [] }],
    ["an unknown number", {}],
    ["an unknown number", { flows: [], instance: { addresses: [flow.key.address], connected: false } }],
  ])("says: %s", async (text, fake) => {
    expect(await run(rm, fake)).toMatchObject({ code: 0, text: expect.stringContaining(text) });
  });

  it("asks on a terminal, unless it gets -y", async () => {
    const refused = await run(rm, { flows: [flow] }, false);
    expect(refused).toMatchObject({ code: 1, text: expect.stringContaining("This breaks 1 open connection.") });
    expect(refused.called).not.toContain("removeAddress");
    expect((await run(`${rm} -y`, { flows: [flow] }, false)).called).toContain("removeAddress");
  });

  it("takes lists and ranges, and counts the connections of each address", async () => {
    const { code, text } = await run(`${rm}-203.0.113.11,203.0.113.20 --json`, { flows: [flow, flow] });
    expect([code, ...text.trim().split("\n")]).toEqual([
      0,
      '{"removed":"203.0.113.10","connections":2}',
      '{"removed":"203.0.113.11","connections":0}',
      '{"removed":"203.0.113.20","connections":0}',
    ]);
  });

  it.each<[string, FakeCluster]>([
    ["1 open connection", { flows: [flow] }],
    ["an unknown number of connections", {}],
  ])("asks once before it removes a range with %s", async (connections, fake) => {
    const { code, text, called } = await run(`${rm}-203.0.113.12`, fake, false);
    expect([code, text]).toEqual([1, `This breaks ${connections}. Remove 3 addresses?\nNo address was removed.\n`]);
    expect(called).not.toContain("removeAddress");
  });
});

describe("baton addresses add", () => {
  const lan = { instance: { networks: ["10.0.1.0/24", "2001:db8::/64"] } };
  const add = (words: string, fake: FakeCluster) => run(`addresses add ${words} --instance vm-a`, fake);

  it.each([
    ["10.0.1.250-10.0.2.253 --edge lan", "10.0.2.0-10.0.2.253"],
    ["10.0.1.5,10.0.3.1-10.0.3.2 10.0.4.1 --edge LAN", "10.0.3.1-10.0.3.2"],
    ["2001:db8:1::1-2001:db8:1::9 --edge lan", "2001:db8:1::1-2001:db8:1::9"],
  ])("refuses %s before it adds an address", async (words, outside) => {
    expect(await add(words, lan)).toEqual({
      code: 3,
      text: expect.stringContaining(`(10.0.1.0/24 2001:db8::/64) contains ${outside}, so`),
      called: ["listInstances"],
    });
  });

  it.each<[string, FakeCluster]>([
    ["10.0.1.1-10.0.1.2 --edge lan", lan],
    ["10.0.2.1-10.0.2.2 --edge lan --force", lan],
    ["10.0.2.1 10.0.2.2 --edge lan", lan],
    ["10.0.2.1-10.0.2.2 --edge routed", lan],
    ["10.0.2.1-10.0.2.2", lan],
    ["10.0.2.1-10.0.2.2 --edge lan", {}],
  ])("asks the leader to add %s, given %j", async (words, fake) => {
    expect((await add(words, fake)).called?.filter((method) => method === "addAddress")).toHaveLength(2);
  });
});
