/** The configuration and the start command of a host's nats-server. */
import { join } from "node:path";
import { natsProgram } from "../../../src/cluster/bus/nats-program.ts";
import type { HostFiles } from "./host-files.ts";

export function natsConfFile(files: HostFiles): string {
  return join(files.configuration, "nats.conf");
}

/** `draft`: what `baton config nats` writes. */
export function natsConfText(files: HostFiles, draft: string): string {
  const lines = [`pid_file: "${files.natsPid}"`, "# Who may connect, and with TLS.", 'include "nats-users.conf"', ""];
  return draft.replace("/var/lib/baton/nats", join(files.state, "nats")) + lines.join("\n");
}

export function natsCommand(files: HostFiles): string {
  return `${natsProgram()?.path ?? "nats-server"} --config ${natsConfFile(files)}`;
}
