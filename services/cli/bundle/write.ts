/**
 * For packaging/build: makes single scripts of the quick commands and the packages that they use. Node.js
 * needs longer to find and compile some hundred modules than a cluster needs to move an address.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build, type Plugin, stop } from "esbuild";
import { installationDirectory } from "../../../src/runtime/installation.ts";

/** As deep in dist as installation.js, which finds the installation by its own path. */
const folder = join(installationDirectory, "dist/services/cli");

/**
 * Lets esbuild leave out unused code: the parts of zod, such as its languages, if `z` is the module itself; and the messages
 * of a gRPC service if nothing uses its client.
 */
export const unusedCode: Plugin = {
  name: "unused code",
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.js$/ }, ({ path }) => {
      if (!path.startsWith(join(installationDirectory, "dist/"))) return undefined;
      const contents = readFileSync(path, "utf8")
        .replace(/^import \{ z \} from "zod"/m, 'import * as z from "zod"')
        .replaceAll("= makeGenericClientConstructor(", "= /* @__PURE__ */ makeGenericClientConstructor(");
      return { contents };
    }),
};

/** bin/baton says which command runs which script. */
export async function writeCommandBundles(): Promise<void> {
  for (const name of ["remap", "inventory"]) await writeBundle(name);
}

async function writeBundle(name: string): Promise<void> {
  try {
    const { metafile } = await build({
      absWorkingDir: installationDirectory,
      bundle: true,
      platform: "node",
      format: "cjs",
      target: "node26",
      logLevel: "warning",
      stdin: { contents: `import { run } from "./run-${name}.js"; run(process.argv.slice(2));`, resolveDir: folder },
      outfile: join(folder, `${name}.cjs`),
      // koffi has native code. Only the message about a missing endpoint needs yaml, and only gRPC's servers need the loader.
      external: ["koffi", "yaml", "@grpc/proto-loader"],
      define: { "import.meta.url": "scriptUrl" },
      banner: { js: '"use strict"; const scriptUrl = require("node:url").pathToFileURL(__filename).href;' },
      minifyWhitespace: true,
      lineLimit: 200,
      metafile: true,
      plugins: [unusedCode],
    });
    writeFileSync(join(folder, `${name}-bundle.LICENSES`), licencesOf(Object.keys(metafile.inputs)));
  } finally {
    await stop();
  }
}

export function licencesOf(inputs: readonly string[]): string {
  const packages = new Set(inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []));
  const texts = [...packages].sort().map((path) => {
    const manifest = join(installationDirectory, path, "package.json");
    const licence = join(installationDirectory, path, "LICENSE");
    const { name, version, license } = JSON.parse(readFileSync(manifest, "utf8")) as Record<string, string>;
    return `${name} ${version}: ${license}\n\n${existsSync(licence) ? readFileSync(licence, "utf8") : ""}`;
  });
  return texts.join("\n");
}
