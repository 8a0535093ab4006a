/**
 * Vitest's global set-up: compiles the programs that tests start, and lets all processes of the run use that code. From source,
 * a service needs most of its start to find and load some hundred modules. A test that sets NODE_OPTIONS runs the source.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { type BuildOptions, build, type OutputFile, type Plugin, stop } from "esbuild";
import { repositoryRoot } from "../../check/files.ts";
import { compiledDirectory, programs } from "./programs.ts";

const directory = join(repositoryRoot, compiledDirectory);
const preload = join(directory, "preload.cjs");
const lastBuildFile = join(directory, "last-build.json");
/** Processes of another run may still load the files of earlier source for so long. */
const keptMs = 86_400_000;

/** Compiled modules find other files from the place of their source. */
const ownPlaces: Plugin = {
  name: "own places",
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.(?:ts|js)$/ }, ({ path }) => {
      const source = readFileSync(path, "utf8");
      const contents = source
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path).href))
        .replaceAll(/(?<=\()__dirname\b|(?<=\$\{)__dirname\b/g, JSON.stringify(dirname(path)));
      return contents === source ? undefined : { contents, loader: "default" };
    }),
};

const common = {
  absWorkingDir: repositoryRoot,
  bundle: true,
  platform: "node",
  target: "node26",
  write: false,
  metafile: true,
  logLevel: "warning",
  plugins: [ownPlaces],
} satisfies BuildOptions;

async function compile(): Promise<{ readonly inputs: readonly string[]; readonly files: readonly OutputFile[] }> {
  const builds = await Promise.all([
    build({
      ...common,
      entryPoints: [...programs],
      outbase: ".",
      outdir: directory,
      outExtension: { ".js": ".mjs" },
      format: "esm",
      splitting: true,
      // These packages have native code.
      external: ["classic-level", "esbuild", "koffi"],
      banner: { js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);' },
    }),
    build({ ...common, entryPoints: ["test/run/compiled/preload.ts"], outfile: preload, format: "cjs" }),
  ]);
  await stop();
  return {
    inputs: [import.meta.filename, ...builds.flatMap(({ metafile }) => Object.keys(metafile.inputs))],
    files: builds.flatMap(({ outputFiles }) => outputFiles),
  };
}

/** Another run may start a program at any moment, so each file changes in one step. */
function replace({ path, contents }: Pick<OutputFile, "path" | "contents">): void {
  if (existsSync(path) && readFileSync(path).equals(contents)) return;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.${process.pid}`, contents);
  renameSync(`${path}.${process.pid}`, path);
}

function removeOthers(kept: readonly OutputFile[]): void {
  const paths = new Set(kept.map(({ path }) => path));
  for (const path of readdirSync(directory).map((name) => join(directory, name))) {
    const status = statSync(path, { throwIfNoEntry: false });
    if (status?.isFile() && !paths.has(path) && status.mtimeMs < Date.now() - keptMs) rmSync(path, { force: true });
  }
}

/** Changes when a file changes, and when the checkout moves. */
function digestOf(inputs: readonly string[]): string {
  const hash = createHash("sha256");
  for (const path of inputs.map((input) => resolve(repositoryRoot, input)))
    hash.update(`${path}\n`).update(existsSync(path) ? readFileSync(path) : "");
  return hash.digest("hex");
}

function isCurrent(): boolean {
  if (!existsSync(lastBuildFile)) return false;
  const { inputs, digest } = JSON.parse(readFileSync(lastBuildFile, "utf8")) as { inputs: string[]; digest: string };
  return digest === digestOf(inputs);
}

export async function setup(): Promise<void> {
  if (!isCurrent()) {
    const { inputs, files } = await compile();
    // The programs come first in the list, and import the other files.
    for (const file of files.toReversed()) replace(file);
    removeOthers(files);
    replace({ path: lastBuildFile, contents: Buffer.from(JSON.stringify({ inputs, digest: digestOf(inputs) })) });
  }
  process.env["NODE_OPTIONS"] = `${process.env["NODE_OPTIONS"] ?? ""} --require ${JSON.stringify(preload)}`.trim();
  // As in bin/baton.
  process.env["NODE_COMPILE_CACHE"] ??= join(repositoryRoot, "node_modules/.cache/baton");
}
