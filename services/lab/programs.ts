/** The program behind each kind of service. */
import { writeFileSync } from "node:fs";
import { natsProgram } from "../../src/cluster/bus/nats-program.ts";
import { healthPortOf, renderConfig } from "./config-files.ts";
import { bird } from "./foreign/bird.ts";
import { ovn } from "./foreign/ovn.ts";
import { provider, providerDoor } from "./foreign/provider.ts";
import { floatingAgent, keepalived, webServer } from "./pair/programs.ts";
import type { ClusterKind, ServiceKind } from "./plan.ts";
import { batonService, type ProgramKind } from "./program-kind.ts";
import { askReadiness } from "./readiness.ts";

export const programs: Readonly<Record<ServiceKind, ProgramKind>> = {
  agent: ofCluster("agent"),
  gateway: ofCluster("gateway"),
  tracker: ofCluster("tracker"),
  coordinator: ofCluster("coordinator"),
  nats: {
    ...ofCluster("nats"),
    command: ({ directory }, { name }) => [natsServer(), "--config", directory.config(name)],
  },
  "floating-agent": floatingAgent,
  keepalived,
  web: webServer,
  bird,
  ovn,
  provider,
  "provider-door": providerDoor,
};

/** The one on the PATH comes first, so that tests run with Debian's. The Debian package brings one that is not on the PATH. */
function natsServer(): string {
  return (natsProgram(process.env, []) ?? natsProgram())?.path ?? "nats-server";
}

function ofCluster(kind: ClusterKind): ProgramKind {
  return {
    configure: ({ plan, directory }, service, host) =>
      writeFileSync(directory.config(service.name), renderConfig(plan, directory, { ...service, kind }, host)),
    command: ({ directory }, { name }) => batonService(kind, directory.config(name)),
    readiness: ({ namespace }) => askReadiness(namespace, healthPortOf(kind)),
  };
}
