/** Broken paths in sentences, which name both hosts and the port. Pure. */
import { hostNameOf } from "../api/control-host.ts";
import { logCommand } from "../api/log-command.ts";
import type { NeededService, PathFault } from "../api/reach.ts";
import { type BrokenPath, hostAndPort } from "./table.ts";

const serviceWords: Readonly<Record<NeededService, string>> = {
  tracker: "the tracker",
  coordinator: "the coordinator",
  nats: "the NATS server",
  "spare-nats": "the NATS server",
  gossip: "the gossip",
};

/** An agent may run a tracker, and then takes part in the gossip. */
const logCommands: Readonly<Record<NeededService, string>> = {
  tracker: logCommand("tracker", "agent"),
  coordinator: logCommand("coordinator"),
  nats: logCommand("nats"),
  "spare-nats": logCommand("nats"),
  gossip: logCommand(),
};

const faultWords: Readonly<
  Record<PathFault, { readonly found: string; next(port: string, service: NeededService): string }>
> = {
  "no-connection": {
    found: "attempts to connect get no answer",
    next: (port) => `allow ${port} in the firewalls between these hosts, and check their routes`,
  },
  refused: {
    found: "the connection is refused",
    next: (port) =>
      `allow ${port} in the firewalls between these hosts, and check at which address the service listens`,
  },
  "no-answer": {
    found: "it accepts connections, but answers no call",
    next: (port, service) =>
      `check which program answers at ${port}, and read the service's log:  ${logCommands[service]}`,
  },
  "large-packets": {
    found: "small packets pass, but large ones are lost",
    next: () => "give both hosts an MTU that the network between them carries",
  },
  "no-udp": {
    found: "UDP is blocked, so failures are noticed later",
    next: (port) => `allow ${port} in the firewalls between these hosts, in both directions`,
  },
};

function portOf({ service, endpoint }: BrokenPath): string {
  return `${service === "gossip" ? "UDP" : "TCP"} port ${hostAndPort(endpoint).port}`;
}

/** "vm-b can't reach the tracker on vm-a (10.0.1.11, TCP port 7410): attempts to connect get no answer" */
export function pathText(path: BrokenPath, callers: string = hostNameOf(path.from)): string {
  const { host } = hostAndPort(path.endpoint);
  const place = path.to === "" ? `${host} (${portOf(path)})` : `${hostNameOf(path.to)} (${host}, ${portOf(path)})`;
  return `${callers} can't reach ${serviceWords[path.service]} on ${place}: ${faultWords[path.fault].found}`;
}

export function pathAdvice(path: BrokenPath): string {
  return faultWords[path.fault].next(portOf(path), path.service);
}
