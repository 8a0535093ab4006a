/** Finds the best nats-server of this host, and says how to get a better one. */
import { spawnSync } from "node:child_process";
import { delimiter, isAbsolute, join, resolve } from "node:path";
import { fromSource, installationDirectory } from "../../runtime/installation.ts";
import { isAtLeast } from "./nats-version.ts";

export interface NatsProgram {
  /** Absolute. */
  readonly path: string;
  /** As in "2.9.10". */
  readonly version: string;
}

/** Of the Debian package or of `bin/get-nats-server`, and where Debian and the NATS project install the program. */
const usualDirectories = [join(installationDirectory, "nats/bin"), "/usr/local/bin", "/usr/bin", "/usr/sbin"];
const answerTimeoutMs = 10_000;

/**
 * The program that BATON_NATS_SERVER names, or else the newest in `directories` and on the PATH. Of equal versions it is the
 * first. Undefined if none runs.
 */
export function natsProgram(
  environment: NodeJS.ProcessEnv = process.env,
  directories: readonly string[] = usualDirectories,
): NatsProgram | undefined {
  const chosen = environment["BATON_NATS_SERVER"];
  if (chosen) return programAt(resolve(chosen));
  const onPath = (environment["PATH"] ?? "").split(delimiter).filter(isAbsolute);
  let best: NatsProgram | undefined;
  for (const directory of new Set([...directories, ...onPath])) {
    const found = programAt(join(directory, "nats-server"));
    if (found !== undefined && (best === undefined || !isAtLeast(best.version, found.version))) best = found;
  }
  return best;
}

function programAt(path: string): NatsProgram | undefined {
  const { status, stdout } = spawnSync(path, ["--version"], { encoding: "utf8", timeout: answerTimeoutMs });
  const version = status === 0 ? /^nats-server: v?(\d+\.\d+\.\d+\S*)/.exec(stdout)?.[1] : undefined;
  return version === undefined ? undefined : { path, version };
}

const script = join(installationDirectory, "bin/get-nats-server");

/** An update of the npm package deletes its folder, so there the program goes to /usr/local. */
export const natsUpgradeAdvice: string =
  `install baton's Debian package, which contains a newer nats-server, or run  ${script}${fromSource ? "" : " /usr/local"}  as root; ` +
  "on other systems than Debian, put a release of the NATS project into /usr/local/bin";
