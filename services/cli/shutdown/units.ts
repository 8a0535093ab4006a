/** Makes systemd run the drain before it stops anything else. packaging/systemd/baton-shutdown.service explains how. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { formatDuration } from "../../../src/core/api/duration.ts";
import { readDurableFile, writeDurableFile } from "../../../src/runtime/durable-file.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { ShutdownLimit } from "./limit.ts";

const [unit, bootUnit] = ["baton-shutdown.service", "baton-resume.service"];
/** systemd ends a drain that overruns its limit by this much. */
const overrunMs = 15_000;

const dropInOf = (name: string): string => `/etc/systemd/system/${name}.d/baton-shutdown.conf`;
/** These apply to every unit of their type. The unit's own file has the same name, and so replaces the one for services. */
const orderFiles = ["service", "scope", "socket", "mount"].map(dropInOf);

export function readShutdownLimit(): ShutdownLimit {
  const ms = /^Environment=LIMIT=(\d+)ms$/m.exec(readDurableFile(dropInOf(unit)) ?? "")?.[1];
  return ms === undefined ? "off" : Number(ms);
}

/** The setting for a power-off. drain-at-shutdown.sh has the same default, and takes the limit for reboots if that is shorter. */
function readPowerOffSetting(): number {
  return Number(/^Environment=POWER_OFF_LIMIT=(\d+)ms$/m.exec(readDurableFile(dropInOf(unit)) ?? "")?.[1] ?? 30_000);
}

export const powerOffLimitMs = (limitMs: number): number => Math.min(limitMs, readPowerOffSetting());

export function describeShutdown(limit: ShutdownLimit): string {
  if (limit === "off") return "This host does not drain at shutdown.";
  return `This host drains at shutdown, for at most ${formatDuration(limit)}. A power-off waits at most ${formatDuration(powerOffLimitMs(limit))}, because a hypervisor may cut the power.`;
}

/** Throws unless {@link setShutdownLimit} can work. */
export function expectShutdownUnits(directory: string | undefined): void {
  if (directory !== undefined || !existsSync("/run/systemd/system"))
    throw new CommandFailed(
      exitCodes.refused,
      "a drain at shutdown needs systemd, and the configuration in /etc/baton",
      "let your init system run  baton drain-at-shutdown 5m --now  before it stops any service",
    );
  if (spawnSync("systemctl", ["cat", unit, bootUnit]).status !== 0)
    throw new CommandFailed(
      exitCodes.refused,
      `systemd lacks ${unit} or ${bootUnit}`,
      "install the units from packaging/systemd",
    );
}

export function setShutdownLimit(limit: ShutdownLimit, powerOffMs?: number): void {
  if (limit !== "off") turnOn(limit, powerOffMs ?? readPowerOffSetting());
  else if (existsSync(dropInOf(unit))) turnOff();
}

function turnOn(limitMs: number, powerOffMs: number): void {
  const write = (file: string, ...lines: string[]): void => {
    mkdirSync(dirname(file), { recursive: true });
    const text = ["# To remove this file: baton drain-at-shutdown off", ...lines, ""].join("\n");
    writeDurableFile(file, text, { access: { mode: 0o644, uid: 0, gid: 0 } });
  };
  write(
    dropInOf(unit),
    "[Service]",
    `Environment=LIMIT=${limitMs}ms`,
    `Environment=POWER_OFF_LIMIT=${powerOffMs}ms`,
    `TimeoutStopSec=${limitMs + overrunMs}ms`,
  );
  for (const file of orderFiles) write(file, "[Unit]", `Before=${unit}`);
  systemctl("enable", "--no-reload", bootUnit);
  systemctl("daemon-reload");
  systemctl("start", "--job-mode=ignore-dependencies", unit);
}

function turnOff(): void {
  systemctl("disable", "--no-reload", "--now", bootUnit);
  systemctl("stop", unit);
  for (const file of [...orderFiles, dropInOf(unit)].filter(existsSync)) {
    rmSync(file);
    if (readdirSync(dirname(file)).length === 0) rmdirSync(dirname(file));
  }
  systemctl("daemon-reload");
}

function systemctl(...args: string[]): void {
  const { status, stderr, error } = spawnSync("systemctl", args, { encoding: "utf8" });
  if (status !== 0)
    throw new CommandFailed(exitCodes.failed, `systemctl ${args.join(" ")} has failed: ${error ?? stderr.trim()}`);
}
