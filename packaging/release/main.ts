/** `npm run package`: writes all packages and their checksums, or one package for this machine. */
import { mkdirSync, writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, Option } from "commander";
import { type Architecture, architectures, ownArchitecture } from "./architectures.ts";
import { announce, checkout, manifest, run } from "./checkout.ts";
import { writeCommonFiles, writePlacedFiles } from "./files.ts";
import { type Format, formats } from "./formats.ts";
import { dependenciesOf, programsIn } from "./libraries.ts";

interface Options {
  readonly only?: keyof typeof formats;
  readonly architecture?: string;
  readonly quick?: boolean;
  readonly output: string;
}

/** Returns the names of the files. */
async function writePackages(
  architecture: Architecture,
  chosen: readonly Format[],
  options: Options,
): Promise<string[]> {
  await using work = await mkdtempDisposable(join(tmpdir(), "baton-package-"));
  const common = join(work.path, "common");
  await writeCommonFiles(common, architecture);
  const dependencies = dependenciesOf(programsIn(common));
  for (const format of chosen) {
    announce(`compressing ${format.fileName(architecture)}`);
    await using stage = await mkdtempDisposable(join(work.path, "stage-"));
    const root = join(stage.path, "files");
    run("cp", ["-al", common, root]);
    writePlacedFiles(root, format.places);
    const file = join(options.output, format.fileName(architecture));
    format.write({ root, stage: stage.path, file, architecture, dependencies, isQuick: options.quick === true });
    process.stdout.write(`${file}\n`);
  }
  return chosen.map((format) => format.fileName(architecture));
}

async function build(options: Options): Promise<void> {
  const { only, output } = options;
  const named = architectures.find(({ name }) => name === options.architecture);
  process.umask(0o022);
  mkdirSync(output, { recursive: true });
  announce("compiling");
  run("sh", ["packaging/build"]);
  if (only !== undefined) {
    await writePackages(named ?? ownArchitecture(), [formats[only]], options);
    return;
  }
  const names: string[] = [];
  for (const architecture of named === undefined ? architectures : [named])
    names.push(...(await writePackages(architecture, Object.values(formats), options)));
  const [npmPackage, sums] = [`baton-${manifest.version}.tgz`, join(output, "SHA256SUMS")];
  announce(`compressing ${npmPackage}`);
  run("npm", ["pack", "--ignore-scripts", "--pack-destination", output]);
  writeFileSync(sums, run("sha256sum", [...names, npmPackage], output));
  process.stdout.write(`${join(output, npmPackage)}\n${sums}\n`);
}

const command = new Command("npm run package --")
  .addOption(
    new Option("--only <format>", "build one package, by default for this machine").choices(Object.keys(formats)),
  )
  .addOption(
    new Option("--architecture <name>", "build only for this one").choices(architectures.map(({ name }) => name)),
  )
  .option("--quick", "compress less")
  .option("--output <directory>", "where the packages go", (path) => resolve(path), join(checkout, "release"))
  .parse();
await build(command.opts<Options>()).catch((error: Error) => command.error(`package: ${error.message}`));
