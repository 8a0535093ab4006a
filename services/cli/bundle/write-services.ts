/**
 * For packaging/build: bundles the services for clusters in containers. Such a cluster starts all of them at once on one machine,
 * and would spend most of its processor time on finding and loading modules.
 */
import { writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { build, type Plugin, stop } from "esbuild";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { licencesOf, unusedCode } from "./write.ts";

const inDist = (module: string): string => join(installationDirectory, "dist", `${module}.js`);

/** As deep in dist as tracker-process.js, which finds a program by its own path. */
const folder = join(installationDirectory, "dist/services/containers/bundle");

/** Processes and threads begin with these modules. */
const programs = [
  "services/cli/main",
  "services/containers/setup",
  "src/coordinator/election/lease-worker",
  "src/host/kernel/conntrack/listing-main",
].map(inDist);

/** The commands, and the module that finds the installation by its own path. */
const unbundled = [
  ...["overview", "run-remap", "run-command", "completion/values"].map((name) => `services/cli/${name}`),
  "src/runtime/installation",
].map(inDist);

const leftInPlace: Plugin = {
  name: "left in place",
  setup: (bundler) =>
    bundler.onResolve({ filter: /^\..*\.js$/ }, ({ resolveDir, path }) => {
      const file = join(resolveDir, path);
      return unbundled.includes(file) ? { path: relative(folder, file), external: true } : undefined;
    }),
};

export async function writeServicesBundle(): Promise<void> {
  try {
    const { metafile } = await build({
      absWorkingDir: installationDirectory,
      entryPoints: programs,
      entryNames: "[name]",
      outdir: folder,
      bundle: true,
      splitting: true,
      platform: "node",
      format: "esm",
      target: "node24",
      logLevel: "warning",
      // These packages have native code.
      external: ["classic-level", "koffi"],
      banner: { js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);' },
      minifyWhitespace: true,
      lineLimit: 200,
      metafile: true,
      plugins: [leftInPlace, unusedCode],
    });
    writeFileSync(join(folder, "LICENSES"), licencesOf(Object.keys(metafile.inputs)));
  } finally {
    await stop();
  }
}
