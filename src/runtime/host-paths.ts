/** Where a host has the configurations, identities and sockets of its services. */
import { join, resolve } from "node:path";

export interface HostFiles {
  /** Configurations of the services. */
  readonly configuration: string;
  /** Identities and databases. */
  readonly state: string;
  /** Sockets of operators. */
  readonly run: string;
  readonly natsPid: string;
}

export const systemFiles: HostFiles = {
  configuration: "/etc/baton",
  state: "/var/lib/baton",
  run: "/run/baton",
  natsPid: "/run/baton-nats/nats.pid",
};

/** `directory`: everything lies below it, as for a trial or in a container. */
export function hostFiles(directory: string | undefined): HostFiles {
  if (directory === undefined) return systemFiles;
  const configuration = resolve(directory);
  const run = join(configuration, "run");
  return { configuration, state: join(configuration, "state"), run, natsPid: join(run, "nats.pid") };
}

export function configFile(files: HostFiles, service: string): string {
  return join(files.configuration, `${service}.yaml`);
}

/** On a coordinator's host, root administers the cluster through this socket. */
export function coordinatorSocket({ run }: HostFiles): string {
  return join(run, "coordinator.sock");
}
