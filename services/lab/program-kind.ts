/** What the lab must know to run one kind of service. */
import { join } from "node:path";
import { installationDirectory } from "../../src/runtime/installation.ts";
import type { OpenLab } from "./directory.ts";
import type { Host, Service } from "./plan.ts";
import type { Readiness } from "./readiness.ts";

export interface ProgramKind {
  /** Writes the service's files. The network exists, and no service runs yet. */
  configure(lab: OpenLab, service: Service, host: Host): void | Promise<void>;
  command(lab: OpenLab, service: Service, host: Host): readonly string[];
  readiness(host: Host): Promise<Readiness>;
}

export const batonProgram: string = join(installationDirectory, "bin/baton");

/**
 * The priority that the systemd units set. A switch consists of a few short steps, and lasts as long as these wait for
 * a processor.
 */
export const serviceNice = -10;

export function batonService(service: string, configFile: string): readonly string[] {
  return ["nice", "-n", String(serviceNice), batonProgram, service, "--config", configFile];
}
