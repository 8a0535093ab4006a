/** Runs one part of the soak in a process of its own, and counts its tests. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../check/files.ts";
import { readLastLine, sum, type Tally, tallyOf } from "../../run/tally.ts";
import { filesOf, type Part, type ProjectFiles } from "./parts.ts";
import { oneFailure } from "./results.ts";

const compileCache = join(repositoryRoot, "node_modules/.cache/baton");
const besideDocker = ["sh", "test/containers/engine/run"];

export async function execute(part: Part, all: ProjectFiles): Promise<Tally> {
  const { work } = part;
  switch (work.kind) {
    case "files": {
      const paths = filesOf(part, all);
      // Without a filter, vitest would run the whole project.
      if (paths.length === 0) return sum([]);
      return await vitest(work.project === "soak" ? [] : besideDocker, [work.project], paths, {});
    }
    case "repetition":
      return await vitest([], work.projects, work.filters, work.environment);
    case "script":
      return await counted([process.execPath, work.path], {}, readLastLine);
    default:
      return work satisfies never;
  }
}

async function vitest(
  prefix: readonly string[],
  projects: readonly string[],
  filters: readonly string[],
  environment: NodeJS.ProcessEnv,
): Promise<Tally> {
  await using directory = await mkdtempDisposable(join(tmpdir(), "baton-soak-"));
  const report = join(directory.path, "report.json");
  const options = [...projects.map((name) => `--project=${name}`), "--reporter=default", "--reporter=json"];
  const command = [
    process.execPath,
    "node_modules/vitest/vitest.mjs",
    "run",
    ...options,
    `--outputFile.json=${report}`,
  ];
  return await counted([...prefix, ...command, ...filters], environment, () =>
    existsSync(report) ? tallyOf(JSON.parse(readFileSync(report, "utf8"))) : undefined,
  );
}

/** A program that fails without a failed test, or leaves no result, counts as one failure. */
async function counted(
  [program = "", ...args]: readonly string[],
  environment: NodeJS.ProcessEnv,
  read: (lastOutput: string) => Tally | undefined,
): Promise<Tally> {
  const env = { NODE_COMPILE_CACHE: compileCache, ...process.env, ...environment };
  const child = spawn(program, args, { cwd: repositoryRoot, env, stdio: ["ignore", "pipe", "inherit"] });
  let lastOutput = "";
  child.stdout.on("data", (piece: Buffer) => {
    lastOutput = `${lastOutput}${piece}`.slice(-1_000);
    process.stdout.write(piece);
  });
  const [code] = await once(child, "close");
  const tally = read(lastOutput) ?? oneFailure;
  return code === 0 || tally.failed > 0 ? tally : sum([tally, oneFailure]);
}
