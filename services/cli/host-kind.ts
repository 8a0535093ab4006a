/** What this host is, for a command that knows no coordinator. */
import { Identity } from "../../src/cluster/authority/identity.ts";
import { serverNames } from "../../src/cluster/authority/server-names.ts";
import { knownEndpoints } from "../../src/cluster/rpc/known-endpoints.ts";
import { hostSettings, type ServiceSettings } from "../../src/runtime/host-settings.ts";

export interface HostKind {
  readonly kind: "coordinator" | "member" | "floating" | "none";
  /** Why the command can't run here, if the host knows where it can. */
  readonly found?: string;
  /** How the user gets to a cluster from here. */
  readonly next: string;
}

const asPerson =
  "run  baton users add NAME --role operate  on a control host (--role view can only read), and the line that it prints here";

export function hostKind(env: NodeJS.ProcessEnv): HostKind {
  const { coordinator, agent, gateway, tracker } = hostSettings(env["BATON_DIRECTORY"]);
  const plain = (endpoints: readonly string[] = ["HOST:PORT"]): string =>
    `name the coordinators:  export BATON_ENDPOINT=${endpoints.join(",")}`;
  if (coordinator !== undefined) {
    const next = "run the command as root, and check that this host's coordinator runs";
    return {
      kind: "coordinator",
      next: `${next}; or ${coordinator.identity === undefined ? plain(coordinator.listen) : asPerson}`,
    };
  }
  const isAlone = agent?.floating !== undefined && agent.coordinators === undefined;
  const member = (isAlone ? undefined : agent) ?? gateway ?? tracker;
  if (member !== undefined) {
    if (member.identity === undefined) return { kind: "member", next: plain(member.coordinators) };
    const hosts = controlHostsOf(member);
    const place = hosts.length === 1 ? `the control host ${hosts[0]}` : `a control host (${hosts.join(", ")})`;
    return {
      kind: "member",
      found: `this command runs on ${hosts.length === 0 ? "a control host" : place}, or with a user's certificate`,
      next: `run it there as root, or ${asPerson}. Root can run  baton status  here without that`,
    };
  }
  if (isAlone)
    return { kind: "floating", next: "this host has floating addresses and no cluster:  baton floating  lists them" };
  return {
    kind: "none",
    next:
      "this host is in no cluster. A keepalived pair needs none:  baton floating init. " +
      "Create a cluster with  baton init, get access to one with  baton users add  on its control host, " +
      'or set --endpoint or BATON_ENDPOINT; for the lab: eval "$(baton lab env)"',
  };
}

/** Their addresses. The service learns of changes, but only root can read what it has learnt. */
function controlHostsOf({ identity = "", coordinators = [] }: ServiceSettings): readonly string[] {
  try {
    return serverNames(knownEndpoints(Identity.read(identity)).all("coordinators"));
  } catch {
    return serverNames(coordinators);
  }
}
