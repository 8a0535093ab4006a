/** Configurations, commands, records and links in the documents are valid. */
import { execFile } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { CommanderError } from "commander";
import { describe, expect, it } from "vitest";
import { parse, stringify } from "yaml";
import type { z } from "zod";
import { buildProgram } from "../../../services/cli/program.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { trackerConfigSchema } from "../../../services/tracker/config.ts";
import { agentConfigSchema } from "../../../src/agent/config.ts";
import { decodeEpoch } from "../../../src/cluster/bus/epoch-record.ts";
import { coordinatorConfigSchema } from "../../../src/coordinator/config.ts";
import { floatingConfigSchema } from "../../../src/floating/config.ts";
import { gatewayConfigSchema } from "../../../src/gateway/config.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { parseConfig } from "../../../src/runtime/config.ts";
import { repositoryRoot } from "../../check/files.ts";
import { folderOrder } from "../../check/layers.ts";
import { leavesOf } from "./command-tree.ts";
import { type Block, blocksOf, codeIn, exampleFolders, pageAt, pages, proseOf, rowsBelow } from "./pages.ts";
import { commandsIn } from "./shell.ts";

const run = promisify(execFile);
const blocks = pages.flatMap(blocksOf);
const inLanguage = (language: string): [string, Block][] =>
  blocks.filter((block) => block.language === language).map((block) => [block.at, block]);

describe("a fenced block", () => {
  it("names its language, so that its content can be checked", () => {
    const languages = ["sh", "yaml", "json", "js", "ts", "python", "go", "text"];
    expect(blocks.filter(({ language }) => !languages.includes(language)).map(({ at }) => at)).toEqual([]);
  });
});

describe("a program", () => {
  const programs = ["js", "ts", "python", "go"].flatMap(inLanguage);

  it("in a page has at most 15 lines", () => {
    const long = programs.filter(([, { text }]) => text.trimEnd().split("\n").length > 15).map(([at]) => at);
    expect(long, "move it to examples").toEqual([]);
  });

  it.each(programs.filter(([, { info }]) => info[0] === "from"))("is quoted correctly at %s", (_at, { info, text }) => {
    const unindented = (lines: string): string => lines.replaceAll(/^ +/gm, "");
    const program = unindented(readFileSync(join(repositoryRoot, info[1] ?? ""), "utf8"));
    for (const part of unindented(text).split("// ...\n")) expect(program).toContain(part);
  });

  it.each(exampleFolders)("in %s is linked from the README there", (folder) => {
    const { text } = pageAt(join(folder, "README.md"));
    const names = readdirSync(join(repositoryRoot, folder)).filter((name) => /\.(?!md$)/.test(name));
    expect(names.filter((name) => !text.includes(`](${name})`))).toEqual([]);
    expect(pageAt("examples/README.md").text).toContain(`](${basename(folder)}/README.md)`);
  });
});

describe("a configuration in the documents", () => {
  const schemas: Readonly<Record<string, z.ZodType>> = {
    agent: agentConfigSchema,
    coordinator: coordinatorConfigSchema,
    gateway: gatewayConfigSchema,
    tracker: trackerConfigSchema,
  };
  const whole = (service: string): string => {
    const isExample = ({ language, info }: Block) => language === "yaml" && info.join(" ") === service;
    const block = blocksOf(pageAt("docs/setup/by-hand.md")).find(isExample);
    if (block === undefined) throw new Error(`docs/setup/by-hand.md has no configuration of a ${service}`);
    return block.text;
  };

  it.each(Object.keys(schemas))("exists for a %s", (service) => {
    expect(parse(whole(service))).toHaveProperty("name");
  });

  // test/soak/packages/fleet.test.ts runs the play, and test/kubernetes/recipes.ts the pod templates.
  // test/soak/docs/cloud-init.test.ts runs the user data of cloud-init.
  const configurations = inLanguage("yaml").filter(
    ([, { info }]) => !["ansible", "kubernetes", "cloud-init"].includes(info[0] ?? ""),
  );

  it.each(configurations)("at %s is accepted by the service that it names", (at, { info, text }) => {
    const [service = "", part] = info;
    const schema = service === "floating" ? floatingConfigSchema : schemas[service];
    if (schema === undefined) throw new Error(`${at}: write \`\`\`yaml SERVICE, or \`\`\`yaml SERVICE part`);
    const full = part === "part" ? stringify({ ...parse(whole(service)), ...parse(text) }) : text;
    expect(parseConfig<unknown>(schema, { file: at, text: full, env: {} })).toMatchObject({ ok: true });
  });
});

describe("a command in the documents", () => {
  const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);

  /** Parses without running; the message of commander if it is wrong. */
  async function faultOf(args: readonly string[]): Promise<string | undefined> {
    const program = await buildProgram({ shell, finish: () => {}, handOver: () => {} });
    program.configureOutput({ writeErr: () => {} });
    for (const [, command] of leavesOf(program, ["baton"]))
      command.configureOutput({ writeOut: () => {}, writeErr: () => {} }).action(() => {});
    try {
      program.parse([...args], { from: "user" });
      return undefined;
    } catch (error) {
      if (!(error instanceof CommanderError)) throw error;
      return error.exitCode === 0 ? undefined : error.message;
    }
  }

  const scripts = inLanguage("sh").map(([at, { text }]): [string, string[][]] => [at, commandsIn(text)]);
  const batonPattern = /^(?:\/opt\/baton\/)?(?:bin\/)?baton$/;

  it.each(scripts)("at %s is valid if it is a baton command", async (_at, commands) => {
    const own = commands.filter(([name = ""]) => batonPattern.test(name)).map(([, ...args]) => args);
    const faults = await Promise.all(own.map(async (args) => ({ args, fault: await faultOf(args) })));
    expect(faults.filter(({ fault }) => fault !== undefined)).toEqual([]);
  });

  /** Values for the placeholders in running text, such as `baton remaps show ID`. */
  const placeholders: Readonly<Record<string, string>> = {
    "[address]": "10.0.1.100",
    "[duration]": "5m",
    ADDRESS: "203.0.113.10",
    COUNT: "4",
    DURATION: "10m",
    GATEWAY: "gw1",
    ID: "01HZX",
    INSTANCE: "vm-b",
    MEMBER: "tracker2",
    ROLE: "agent",
    SERVICE: "agent",
    SHARD: "7",
    SHELL: "bash",
    "[addresses...]": "10.0.1.100",
  };

  it.each(pages.map((page) => [page.path, page] as const))("in the text of %s is valid", async (_path, page) => {
    const spans = [...proseOf(page).matchAll(/`baton ([^`<]+)`/g)].map(([, text = ""]) => text);
    const complete = spans.filter((text) => text !== "COMMAND --help");
    const faults = await Promise.all(
      complete.map(async (text) => ({
        text,
        fault: await faultOf((commandsIn(text)[0] ?? []).map((word) => placeholders[word] ?? word)),
      })),
    );
    // A group of commands, as in `baton cluster`, is one of them by default; an argument may be left out in text.
    const wrong = faults.filter(
      ({ fault }) => fault !== undefined && !/missing required argument|required option/.test(fault),
    );
    expect(wrong).toEqual([]);
  });

  const manifest = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
  const inText = pages.flatMap((page) =>
    [...proseOf(page).matchAll(/`(npm (?:run|test)[^`]*)`/g)].map(([, text = ""]) => commandsIn(text)[0] ?? []),
  );
  const npmCommands = [...scripts.flatMap(([, commands]) => commands), ...inText].filter(([name]) => name === "npm");

  it("of npm is in package.json", () => {
    const names = npmCommands.flatMap(([, verb, ...rest]) =>
      verb === "run" ? [rest.find((word) => !word.startsWith("-")) ?? ""] : verb === "test" ? ["test"] : [],
    );
    expect(names.filter((name) => !(name in manifest.scripts))).toEqual([]);
  });

  /** Scripts with commands of their own, and how to print their usage. */
  const helps: Readonly<Record<string, readonly string[]>> = {
    lab: ["services/lab/main.ts", "--help"],
    bench: ["test/bench/main.ts"],
    simulate: ["test/simulation/main.ts"],
  };

  it.each(Object.entries(helps))("of %s is in its usage", async (script, help) => {
    const isOfScript = ([, , ...words]: readonly string[]) => words.find((word) => !word.startsWith("-")) === script;
    const names = npmCommands
      .filter((words) => isOfScript(words) && words.includes("--"))
      .flatMap((words) => words.slice(words.indexOf("--") + 1, words.indexOf("--") + 2));
    const usage = await usageText(help);
    expect(names.length).toBeGreaterThan(0);
    for (const name of names) expect(usage).toMatch(new RegExp(`(?:^|\\s)${name}\\b`));
  });

  it("names only files that exist", () => {
    const words = scripts.flatMap(([, commands]) => commands.flat());
    const files = words.filter((word) => /^(?:packaging|test|services|bin|proto|examples)\//.test(word));
    expect(files.filter((file) => !existsSync(join(repositoryRoot, file)))).toEqual([]);
  });

  it("that creates an epoch contains a valid record", () => {
    const commands = scripts
      .flatMap(([, each]) => each)
      .filter(([name, , verb]) => name === "nats" && verb === "create");
    expect(commands).toHaveLength(1);
    for (const [, , , , key = "", record = ""] of commands) {
      const epoch = BigInt(key.replace("epoch.", ""));
      expect(decodeEpoch(epoch, Buffer.from(record), JSON.parse(record).shards.length)).toMatchObject({ ok: true });
    }
  });
});

/** Returns the output for any exit code, because most scripts print their usage as an error. */
async function usageText(args: readonly string[]): Promise<string> {
  const options = { cwd: repositoryRoot };
  const { stdout, stderr } = await run(process.execPath, [...args], options).catch(
    (error: { readonly stdout: string; readonly stderr: string }) => error,
  );
  return stdout + stderr;
}

describe("a path in the documents", () => {
  it("exists", () => {
    const paths = pages.flatMap((page) =>
      [...proseOf(page).matchAll(/`((?:src|services|test|packaging|proto|docs|examples|bin)\/[\w./-]+)`/g)].map(
        ([, path = ""]) => ({
          page: page.path,
          path,
        }),
      ),
    );
    expect(paths.filter(({ path }) => !existsSync(join(repositoryRoot, path)))).toEqual([]);
  });

  it("is in the map of the code for every folder, in the order in which they may import", () => {
    const rows = rowsBelow(pageAt("docs/internals/code-map.md"), "Folders");
    const folders = rows.flatMap(([names = ""]) => [...names.matchAll(/`([^`]+)`/g)].map(([, name]) => name));
    expect(folders).toEqual([...folderOrder]);
  });

  it("is in ARCHITECTURE.md for every folder at the top of src", () => {
    const folders = rowsBelow(pageAt("ARCHITECTURE.md"), "Folders").map(([name]) => codeIn(name));
    expect(folders).toEqual([...new Set(folderOrder.map((folder) => folder.split("/", 2).join("/")))]);
  });
});

describe("a link in the documents", () => {
  const links = pages.flatMap((page) =>
    [...proseOf(page).matchAll(/\]\(([^)\s]+)\)/g)]
      .map(([, target = ""]) => ({ from: page.path, target }))
      .filter(({ target }) => !/^[a-z]+:/.test(target)),
  );

  it("leads to an existing file and heading", () => {
    const broken = links.filter(({ from, target }) => {
      const [file = "", anchor] = target.split("#");
      const path = file === "" ? from : join(dirname(from), file);
      if (!existsSync(join(repositoryRoot, path))) return true;
      return anchor !== undefined && !anchorsOf(pageAt(path).text).includes(anchor);
    });
    expect(broken).toEqual([]);
  });

  it("leads from the manual's index to every page", () => {
    const index = "docs/README.md";
    const named = links.filter(({ from }) => from === index).map(({ target }) => join("docs", target).split("#")[0]);
    expect(pages.map(({ path }) => path).filter((path) => path !== index && !named.includes(path))).toEqual([]);
  });

  it("leads from no page for a first pair or a first LAN to the page about gateways", () => {
    const firstPages = [
      "tutorials/pair",
      "tutorials/cluster",
      "installing",
      "setup/floating",
      "operations/drain",
      "setup/lan",
    ];
    const paths = ["README.md", ...firstPages.map((name) => pageAt(`docs/${name}.md`).path)];
    expect(links.filter(({ from, target }) => paths.includes(from) && target.includes("gateways.md"))).toEqual([]);
  });
});

/** Returns the anchors that GitHub generates for headings. */
function anchorsOf(text: string): string[] {
  return [...text.matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}
