/**
 * `baton-setup FABRIC OUTSIDE SPEC` in the image: writes the files of a secure cluster into its volumes, unless an earlier
 * run has done that. FABRIC and OUTSIDE are the prefixes of its networks, and SPEC is a `ClusterSpec` as YAML or JSON.
 */
import { chmodSync, chownSync, existsSync, statSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { parse } from "yaml";
import { writeSecretFile } from "../../src/cluster/authority/identity.ts";
import {
  checkedSpec,
  configFile,
  machinesOf,
  natsAccess,
  ownDirectory,
  planCluster,
  setupDirectory,
} from "../../src/sdk/testing/plan.ts";
import { clusterFiles, type VolumeContent } from "./cluster-files.ts";
import { files } from "./configurations.ts";

const directoryMode = 0o700;

function fill({ volume, isForRoot, files: texts }: VolumeContent): void {
  const directory = join(setupDirectory, volume);
  if (!existsSync(directory)) throw new RangeError(`no volume is mounted at ${directory}`);
  // In the image, this directory belongs to the user baton.
  const owner = isForRoot ? 0 : statSync(ownDirectory).uid;
  chmodSync(directory, directoryMode);
  chownSync(directory, owner, owner);
  for (const [name, text] of Object.entries(texts)) {
    writeSecretFile(join(directory, name), text);
    chownSync(join(directory, name), owner, owner);
  }
}

/** Commands in a coordinator's container find its configuration by this name. */
function linkConfiguration(volume: string): void {
  const link = join(setupDirectory, volume, "coordinator.yaml");
  if (!existsSync(link)) symlinkSync(basename(configFile), link);
}

async function setUp([fabric = "", outside = "", spec = ""]: readonly string[]): Promise<string> {
  const plan = planCluster(checkedSpec(parse(spec)), { fabric, outside });
  const lastFile = join(setupDirectory, natsAccess.volume, basename(files.natsUsers));
  const isNew = !existsSync(lastFile);
  if (isNew) for (const volume of await clusterFiles(plan, Date.now())) fill(volume);
  for (const { name } of machinesOf(plan, "coordinator")) linkConfiguration(name);
  return isNew ? "wrote the files of a new cluster" : "kept the files of the existing cluster";
}

try {
  process.stdout.write(`${await setUp(process.argv.slice(2))}\n`);
} catch (error) {
  if (!(error instanceof RangeError)) throw error;
  process.stderr.write(`baton-setup: ${error.message}\n`);
  process.exitCode = 2;
}
