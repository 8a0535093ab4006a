/** Runs a command of baton with the user, the sandbox and the environment of the coordinator's unit. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { installationDirectory } from "../../../src/runtime/installation.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

/** Set for the command that runs with the unit's settings. */
const marker = "BATON_IN_UNIT";
/** These concern the life of the service. The end of the command would remove a runtime directory, with the coordinator's socket. */
const ofService =
  /^(?:Exec(?:Start|Stop|Reload|Condition)|Type|Restart|RemainAfterExit|Timeout|Watchdog|RuntimeDirectory|Standard)/;

/** Returns undefined if this process can't start a unit like the coordinator's, or runs in one. */
export function coordinatorSettings(env: NodeJS.ProcessEnv): string[] | undefined {
  if (env[marker] !== undefined || process.getuid?.() !== 0 || !existsSync("/run/systemd/system")) return undefined;
  const { status, stdout } = spawnSync("systemctl", ["cat", "baton-coordinator.service"], { encoding: "utf8" });
  return status === 0 ? processSettings(stdout) : undefined;
}

/** Reads the text of a unit and its drop-ins. */
export function processSettings(unit: string): string[] {
  const lines = unit
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => !/^[#;]/.test(line));
  const sections = lines
    .join("\n")
    .replaceAll("\\\n", " ")
    .split(/^(?=\[)/m);
  return sections
    .filter((section) => section.startsWith("[Service]"))
    .flatMap((section) => section.split("\n"))
    .filter((line) => line.includes("=") && !ofService.test(line))
    .map((line) => line.replace(/\s*=\s*/, "="));
}

export async function runWithSettings(settings: readonly string[], args: readonly string[]): Promise<ExitCode> {
  const properties = [...settings, `Environment=${marker}=1`].map((setting) => `--property=${setting}`);
  const command = [join(installationDirectory, "bin/baton"), ...args];
  const child = spawn("systemd-run", ["--quiet", "--pipe", "--collect", ...properties, "--", ...command], {
    stdio: ["ignore", "inherit", "inherit"],
  });
  const [code] = await once(child, "close");
  const known = Object.values(exitCodes).find((each) => each === code);
  if (known !== undefined) return known;
  throw new CommandFailed(
    exitCodes.failed,
    `systemd can't run ${command[0]} with the settings of baton-coordinator.service (exit code ${code})`,
    "see  journalctl --lines 20",
  );
}
