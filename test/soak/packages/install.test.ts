/**
 * Installs baton as users do: from the packed file, from the address of a git repository, and globally. Each installation
 * runs a lab with a remap, on the oldest supported Node.js. Needs the npm registry, or npm's cache.
 */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { builtPackages } from "../built-packages.ts";
import { inFull, isFull } from "../extent.ts";

const run = promisify(execFile);
const minuteMs = 60_000;
const megabyte = 1_000_000;
const installedBytesMax = 80 * megabyte;
const oldestNode = "26.0.0";
const nodeVersions = [oldestNode, ...inFull("26")] as const;
const quiet = ["--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"];

describe("an installed baton", () => {
  const directory = mkdtempSync(join(tmpdir(), "baton-install-"));
  /** A directory with only the program node, for each version. */
  const nodes = new Map<string, string>();
  let archive: string;

  const inProject = (name: string): string => {
    const project = join(directory, name);
    mkdirSync(project);
    writeFileSync(join(project, "package.json"), "{}");
    return project;
  };

  /** Runs a command with this version of Node.js first in PATH. */
  async function withNode(version: string, file: string, ...args: readonly string[]): Promise<string> {
    const env = { ...process.env, PATH: `${nodes.get(version)}:${process.env["PATH"]}` };
    return (await run(file, [...args], { env, timeout: 5 * minuteMs, maxBuffer: 16 * megabyte })).stdout;
  }

  /** Moves an address in a lab of this installation. */
  async function expectRemap(version: string, baton: string): Promise<void> {
    expect(await withNode(version, baton, "--help")).toContain("baton drain");
    const lab = ["--name", "baton-t-install"];
    try {
      await withNode(version, baton, "lab", "up", "--instances", "2", "--trackers", "1", ...lab);
      const [, endpoint = ""] = /BATON_ENDPOINT=(\S+)/.exec(await withNode(version, baton, "lab", "env", ...lab)) ?? [];
      const remap = ["remap", "203.0.113.10", "--to", "vm-b", "--linger", "200ms", "--wait", "completed", "--json"];
      const lines = (await withNode(version, baton, ...remap, "--endpoint", endpoint)).trimEnd().split("\n");
      expect(JSON.parse(lines.at(-1) ?? "")).toMatchObject({ phase: "completed", outcome: "completed" });
    } finally {
      await withNode(version, baton, "lab", "down", ...lab);
    }
  }

  beforeAll(async () => {
    for (const version of nodeVersions) {
      const project = inProject(`node-${version}`);
      await run("npm", ["install", ...quiet, `node-linux-${process.arch}@${version}`], { cwd: project });
      nodes.set(version, join(project, `node_modules/node-linux-${process.arch}/bin`));
    }
    const built = await builtPackages();
    archive = join(built, readdirSync(built).find((name) => name.endsWith(".tgz")) ?? "");
  }, 30 * minuteMs);

  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  it("from the packed file takes less than 80 MB, and works on every supported Node.js", {
    timeout: 20 * minuteMs,
  }, async () => {
    const project = inProject("packed");
    await run("npm", ["install", ...quiet, archive], { cwd: project });
    const { stdout } = await run("du", ["--summarize", "--bytes", join(project, "node_modules")]);
    expect(Number.parseInt(stdout, 10)).toBeLessThan(installedBytesMax);
    for (const version of nodeVersions) await expectRemap(version, join(project, "node_modules/.bin/baton"));
  });

  it.each([...inFull("include"), "omit"])(
    "from a checkout works after `npm ci --%s=dev` of npm 9.2, the version in Debian 12",
    {
      timeout: 10 * minuteMs,
    },
    async (dev) => {
      const tools = inProject(`npm-${dev}`);
      await run("npm", ["install", ...quiet, "npm@9.2.0"], { cwd: tools });
      const checkout = join(directory, `checkout-${dev}`);
      await run("git", ["clone", "--quiet", repositoryRoot, checkout]);
      await withNode(
        oldestNode,
        "env",
        "--chdir",
        checkout,
        join(tools, "node_modules/.bin/npm"),
        "ci",
        `--${dev}=dev`,
        ...quiet,
      );
      await expectRemap(oldestNode, join(checkout, "bin/baton"));
    },
  );

  it("works if it was installed globally", { timeout: 10 * minuteMs }, async () => {
    const prefix = join(directory, "global");
    await run("npm", ["install", "--global", "--prefix", prefix, ...quiet, archive]);
    await expectRemap(oldestNode, join(prefix, "bin/baton"));
  });

  // The part docs installs from a repository too, and only starts the command.
  if (isFull)
    it("works if npm has built it from a git repository", { timeout: 20 * minuteMs }, async () => {
      const project = inProject("git");
      const { stdout: commit } = await run("git", ["rev-parse", "HEAD"], { cwd: repositoryRoot });
      const clone = join(directory, "repository.git");
      await run("git", ["clone", "--quiet", "--bare", repositoryRoot, clone]);
      await run("npm", ["install", ...quiet, `git+file://${clone}#${commit.trim()}`], { cwd: project });
      await expectRemap(oldestNode, join(project, "node_modules/.bin/baton"));
    });
});
