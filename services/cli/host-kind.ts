/** What this host is, for a command that knows no coordinator. */
import { hostSettings } from "../../src/runtime/host-settings.ts";

export interface HostKind {
  readonly kind: "coordinator" | "member" | "floating" | "none";
  /** How the user gets to a cluster from here. */
  readonly next: string;
}

const asPerson =
  "run  baton users add NAME --role view  on a control host (or --role operate), and the line that it prints here";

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
    const next =
      member.identity === undefined
        ? plain(member.coordinators)
        : `use a control host, or ${asPerson}. Root can run  baton status  without that`;
    return { kind: "member", next };
  }
  if (isAlone)
    return { kind: "floating", next: "this host has floating addresses and no cluster:  baton floating  lists them" };
  return {
    kind: "none",
    next:
      "this host is in no cluster. A keepalived pair needs none:  baton floating init. " +
      "Create a cluster with  baton init, get access to one with  baton users add  on its control host, " +
      'or set --endpoint or BATON_ENDPOINT; for the lab: eval "$(npm run -s lab -- env)"',
  };
}
