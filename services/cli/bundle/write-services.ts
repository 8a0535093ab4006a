/**
 * For packaging/build: bundles the services. Some hundred separate modules take most of the time of a start, and their source
 * stays in memory.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { build, type Plugin, stop } from "esbuild";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { licencesOf, unusedCode } from "./write.ts";

const inDist = (module: string): string => join(installationDirectory, "dist", `${module}.js`);

const folder = join(installationDirectory, "dist/services/containers/bundle");

/** Processes and threads begin with these modules. */
const programs = [
  "services/cli/main",
  "services/containers/setup",
  "services/tracker/hosted-main",
  "src/coordinator/election/lease-worker",
  "src/host/kernel/conntrack/listing-main",
].map(inDist);

/**
 * A service may load these long after its start, when an upgrade has replaced its files. As entry points they keep their names,
 * while the name of any other part changes with its content.
 */
const loadedLater = [
  "src/cluster/authority/certificate",
  "src/cluster/rpc/server/descriptors",
  "src/coordinator/authority/enrolment",
  "src/coordinator/control-hosts/route-certificate",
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

/** In the bundle, the hosted tracker's program is beside the code that starts it. */
const bundledTracker: Plugin = {
  name: "bundled tracker",
  setup: (bundler) =>
    bundler.onLoad({ filter: /hosting\/tracker-process\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace('"../../../services/tracker/hosted-main"', '"hosted-main"'),
    })),
};

export async function writeServicesBundle(): Promise<void> {
  try {
    const { metafile } = await build({
      absWorkingDir: installationDirectory,
      entryPoints: [...programs, ...loadedLater],
      entryNames: "[name]",
      outdir: folder,
      bundle: true,
      splitting: true,
      platform: "node",
      format: "esm",
      target: "node26",
      logLevel: "warning",
      // These packages load native code. Both are direct dependencies, so every package manager lets the bundle find them.
      external: ["level", "koffi"],
      banner: { js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);' },
      minifyWhitespace: true,
      lineLimit: 200,
      metafile: true,
      plugins: [leftInPlace, bundledTracker, unusedCode],
    });
    writeFileSync(join(folder, "LICENSES"), licencesOf(Object.keys(metafile.inputs)));
  } finally {
    await stop();
  }
}
