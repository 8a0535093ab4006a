/**
 * Runs `baton console` as a person of a secure lab. It runs on a host of the fabric, where it reaches the coordinators and
 * NATS. A relay brings it the connections to a loopback port of this machine.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { writeSecretFile } from "../../src/cluster/authority/identity.ts";
import type { UserRole } from "../../src/cluster/authority/role.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import { installationDirectory, siblingModule } from "../../src/runtime/installation.ts";
import { coordinatorEndpoints } from "./config-files.ts";
import { runBaton } from "./demo/baton.ts";
import type { OpenLab } from "./directory.ts";
import { hostOf } from "./lab.ts";
import { LabError } from "./lab-error.ts";

export interface LabConsole extends AsyncDisposable {
  /** With the token. */
  readonly url: string;
}

export interface Person {
  readonly name: string;
  readonly role: UserRole;
}

const consoleHost = "nats1";

/** Adds the person to the cluster. `options`: further ones of `baton console`. */
export async function startConsole(
  lab: OpenLab,
  { name, role }: Person,
  options: readonly string[],
  signal: AbortSignal,
): Promise<LabConsole> {
  const added = await runBaton(lab, ["users", "add", name, "--role", role], { signal });
  if (added.code !== 0) throw new LabError(`baton users add ${name} failed: ${added.stderr}`);
  const identity = lab.directory.identity(`person-${name}`);
  writeSecretFile(identity, JSON.stringify(added.json[0]));
  const env = { BATON_IDENTITY: identity, BATON_ENDPOINT: coordinatorEndpoints(lab.plan).join(",") };
  return await startConsoleIn(hostOf(lab, consoleHost).namespace, env, options, signal);
}

export async function startConsoleIn(
  namespace: string,
  variables: NodeJS.ProcessEnv,
  options: readonly string[],
  signal: AbortSignal,
): Promise<LabConsole> {
  const inside = ["netns", "exec", namespace];
  await using cleanUp = new AsyncDisposableStack();
  const command = [join(installationDirectory, "bin/baton"), "console", "--no-open", "--json", ...options];
  const env = { ...process.env, ...variables };
  const served = spawn("ip", [...inside, ...command], { env, stdio: ["ignore", "pipe", "inherit"], detached: true });
  cleanUp.adopt(served, stop);
  const { value: line } = await abortable(createInterface(served.stdout)[Symbol.asyncIterator]().next(), signal);
  if (line === undefined) throw new LabError("baton console has ended before it printed its URL");
  const url = new URL((JSON.parse(line) as { url: string }).url);

  const script = fileURLToPath(siblingModule("console-relay", import.meta.url));
  const stdio = ["ignore", "ignore", "inherit", "ipc"] as const;
  const relay = spawn("ip", [...inside, process.execPath, script, url.port], { stdio: [...stdio], detached: true });
  cleanUp.adopt(relay, stop);
  const door = createServer({ pauseOnConnect: true }, (socket) => relay.send("", socket, () => undefined));
  cleanUp.defer(() => void door.close());
  await once(door.listen(0, "127.0.0.1"), "listening");
  url.port = String((door.address() as AddressInfo).port);
  const running = cleanUp.move();
  return { url: url.href, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.kill("SIGKILL")) await once(child, "exit");
}
