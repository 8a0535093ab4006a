/** Builds baton's image from the installed package. */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { type ContainerRuntimeClient, getContainerRuntimeClient, ImageName } from "testcontainers";
import { abortable } from "../../runtime/abortable.ts";
import { systemClock } from "../../runtime/clock.ts";
import { installationDirectory } from "../../runtime/installation.ts";
import { version } from "../../runtime/version.ts";
import { BuildProgress } from "./build-progress.ts";

const dockerfile = "packaging/Dockerfile";
const packageInputs = ["bin/baton", "dist", "package.json", "packaging", "proto", "schemas"];
const digestLength = 12;

const pathOf = (file: string): string => join(installationDirectory, file);

/** Returns the image's name, which depends on the package's content. Builds the image if the engine lacks it. */
export async function provideOwnImage(signal: AbortSignal): Promise<string> {
  signal.throwIfAborted();
  const files = [...new Set([dockerfile, ...inputs().flatMap(filesAt)])].sort();
  const hash = createHash("sha256");
  for (const file of files) hash.update(`${file}\n`).update(readFileSync(pathOf(file)));
  const name = `localhost/baton:${version}-${hash.digest("hex").slice(0, digestLength)}`;
  const client = await getContainerRuntimeClient();
  if (await client.image.exists(ImageName.fromString(name))) return name;
  tell(`building the image ${name}, which may take some minutes`);
  try {
    await build(client, name, files, signal);
    return name;
  } catch (cause) {
    signal.throwIfAborted();
    const command = `docker build -f ${pathOf(dockerfile)} -t ${name} ${installationDirectory}`;
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new Error(`baton's image could not be built: ${reason}\nTo build it with other options: ${command}`, {
      cause,
    });
  }
}

/** A checkout lists its inputs as the exceptions of .dockerignore. Docker's library sends no other file, not even the Dockerfile. */
function inputs(): readonly string[] {
  const list = pathOf(".dockerignore");
  return existsSync(list) ? (readFileSync(list, "utf8").match(/(?<=^!).+/gm) ?? []) : packageInputs;
}

function filesAt(path: string): readonly string[] {
  if (/^dist\/.*\.d\.ts$/.test(path)) return [];
  if (!statSync(pathOf(path)).isDirectory()) return [path];
  return readdirSync(pathOf(path)).flatMap((name) => filesAt(`${path}/${name}`));
}

/** The builder of testcontainers can't be aborted, and does not say why a build has failed. */
async function build(client: ContainerRuntimeClient, name: string, src: string[], signal: AbortSignal): Promise<void> {
  using progress = new BuildProgress(systemClock, tell);
  const either = AbortSignal.any([signal, progress.signal]);
  // testcontainers pulls with the user's credentials.
  for (const base of new Set(readFileSync(pathOf(dockerfile), "utf8").match(/(?<=^FROM )\S+:\S+/gm))) {
    progress.begin(`pulling ${base}`);
    await abortable(client.image.pull(ImageName.fromString(base)), either);
  }
  progress.begin("sending the files to Docker");
  const options = { t: name, dockerfile, forcerm: true, abortSignal: either };
  const started = client.container.dockerode.buildImage({ context: installationDirectory, src }, options);
  await abortable(progress.follow(await abortable(started, either)), either);
  either.throwIfAborted();
}

function tell(text: string): void {
  process.stderr.write(`baton/testing: ${text}\n`);
}
