/** The files of the page. A checkout bundles them when the console starts; the packages contain them. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { fromSource, installationDirectory } from "../../../src/runtime/installation.ts";

export interface PageFile {
  readonly type: string;
  readonly content: Uint8Array;
  readonly gzipped: Uint8Array;
}

export interface PageFiles {
  readonly index: PageFile;
  readonly byPath: ReadonlyMap<string, PageFile>;
}

const types = {
  "index.html": "text/html; charset=utf-8",
  "main.js": "text/javascript; charset=utf-8",
  "main.css": "text/css; charset=utf-8",
  "icon.svg": "image/svg+xml",
} as const;

const bundledPackages = ["preact", "uplot"];
const sources = join(installationDirectory, "services/console/page");
const built = join(installationDirectory, "dist/console");

export async function loadPageFiles(): Promise<PageFiles> {
  const bundled = fromSource ? await bundle() : undefined;
  const load = async (name: keyof typeof types): Promise<PageFile> => {
    const content = bundled?.get(name) ?? (await readFile(join(built, name)));
    return { type: types[name], content, gzipped: gzipSync(content) };
  };
  const names = Object.keys(types) as (keyof typeof types)[];
  const files = await Promise.all(names.map(async (name) => [`/${name}`, await load(name)] as const));
  return { index: await load("index.html"), byPath: new Map(files) };
}

/** For packaging/build. Adds the licences of the libraries that the bundle contains. */
export async function writePageFiles(): Promise<void> {
  await mkdir(built, { recursive: true });
  for (const [name, content] of await bundle()) await writeFile(join(built, name), content);
  for (const name of bundledPackages) {
    const licence = await readFile(join(installationDirectory, "node_modules", name, "LICENSE"));
    await writeFile(join(built, `LICENSE.${name}`), licence);
  }
}

async function bundle(): Promise<ReadonlyMap<string, Uint8Array>> {
  const { build, stop } = await import("esbuild");
  try {
    const { outputFiles } = await build({
      entryPoints: ["main.tsx", "main.css", "index.html", "icon.svg"],
      absWorkingDir: sources,
      loader: { ".html": "copy", ".svg": "copy" },
      ...{ bundle: true, minify: true, format: "esm", target: "es2023", outdir: "/", write: false },
    });
    return new Map(outputFiles.map(({ path, contents }) => [path.slice(1), contents]));
  } finally {
    await stop();
  }
}
