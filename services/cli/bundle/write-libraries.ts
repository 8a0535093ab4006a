/**
 * For packaging/build: adds a CommonJS form of the libraries, for loaders that can't require an ES module, such as Jest's. Node.js
 * itself gives `require` the ES modules, by the condition `module-sync` in package.json.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build, stop } from "esbuild";
import { installationDirectory } from "../../../src/runtime/installation.ts";

/** As deep in dist as installation.js, which finds the installation by its own path. */
const folder = join(installationDirectory, "dist/src/sdk");

/** The libraries share one script, and so their classes. Each runs only its own modules, because testcontainers is optional. */
export async function writeCommonJsLibraries(): Promise<void> {
  const names = readdirSync(folder, { withFileTypes: true }).flatMap((entry) =>
    entry.isDirectory() ? [entry.name] : [],
  );
  const loaders = names.map((name) => `exports.${name} = () => require("./${name}/${name}.js");`);
  try {
    await build({
      absWorkingDir: installationDirectory,
      stdin: { contents: loaders.join("\n"), resolveDir: folder, sourcefile: "loaders.cjs" },
      outfile: join(folder, "libraries.cjs"),
      bundle: true,
      packages: "external",
      platform: "node",
      format: "cjs",
      target: "node26",
      // Jest refuses `import()`.
      supported: { "dynamic-import": false },
      logLevel: "warning",
      define: { "import.meta.url": "scriptUrl" },
      banner: { js: '"use strict"; const scriptUrl = require("node:url").pathToFileURL(__filename).href;' },
    });
  } finally {
    await stop();
  }
  for (const name of names) {
    writeFileSync(join(folder, name, `${name}.cjs`), `module.exports = require("../libraries.cjs").${name}();\n`);
    const types = `// @ts-ignore: both forms have the same types\nexport * from "./${name}.js";\n`;
    writeFileSync(join(folder, name, `${name}.d.cts`), types);
  }
}
