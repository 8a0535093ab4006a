/** Builds baton's image from the installed package. */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type ContainerRuntimeClient, getContainerRuntimeClient, ImageName } from "testcontainers";
import { installationDirectory } from "../../runtime/installation.ts";
import { version } from "../../runtime/version.ts";

const dockerfile = "packaging/Dockerfile";
const packageInputs = ["bin/baton", "dist", "package.json", "packaging", "proto", "schemas"];
const digestLength = 12;
const charactersInError = 3_000;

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
  process.stderr.write(`baton/testing: building the image ${name}, which may take some minutes\n`);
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

/** A checkout lists its inputs as the exceptions of .dockerignore. */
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
  // testcontainers pulls with the user's credentials.
  for (const base of new Set(readFileSync(pathOf(dockerfile), "utf8").match(/(?<=^FROM )\S+:\S+/gm))) {
    signal.throwIfAborted();
    await client.image.pull(ImageName.fromString(base));
  }
  const options = { t: name, dockerfile, forcerm: true, abortSignal: signal };
  const input = await client.container.dockerode.buildImage({ context: installationDirectory, src }, options);
  let output = "";
  for await (const line of createInterface({ input })) {
    const { stream = "", error } = JSON.parse(line || "{}") as { stream?: string; error?: string };
    output = `${output}${stream}`.slice(-charactersInError);
    if (error !== undefined) throw new Error(`${error}\n${output}`);
  }
  signal.throwIfAborted();
}
