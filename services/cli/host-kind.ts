/** What this host is, for a command that knows no coordinator. */
import { existsSync, readFileSync } from "node:fs";
import { parse } from "yaml";
import { z } from "zod";
import { configFile, hostFiles } from "./setup/host-files.ts";

export interface HostKind {
  readonly kind: "coordinator" | "member" | "floating" | "none";
  /** How the user gets to a cluster from here. */
  readonly next: string;
}

const settingsSchema = z.object({
  identity: z.string().optional(),
  coordinators: z.array(z.string()).optional(),
  listen: z.array(z.string()).optional(),
  floating: z.array(z.unknown()).optional(),
});

const asPerson =
  "run  baton users add NAME --role view  on a control host (or --role operate), and the line that it prints here";

export function hostKind(env: NodeJS.ProcessEnv): HostKind {
  const files = hostFiles(env["BATON_DIRECTORY"]);
  const [coordinator, agent, gateway, tracker] = ["coordinator", "agent", "gateway", "tracker"].map((service) =>
    settingsOf(configFile(files, service)),
  );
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
    const next = member.identity === undefined ? plain(member.coordinators) : `use a control host, or ${asPerson}`;
    return { kind: "member", next };
  }
  if (isAlone)
    return { kind: "floating", next: "this host has floating addresses and no cluster:  baton floating  lists them" };
  return {
    kind: "none",
    next:
      "this host is in no cluster. Create one with  baton init, get access to one with  baton users add  on its control host, " +
      'or set --endpoint or BATON_ENDPOINT; for the lab: eval "$(npm run -s lab -- env)"',
  };
}

/** Undefined if there is no such file. One that this user can't read counts as that of a secure cluster. */
function settingsOf(file: string): z.infer<typeof settingsSchema> | undefined {
  if (!existsSync(file)) return undefined;
  try {
    return settingsSchema.parse(parse(readFileSync(file, "utf8")));
  } catch {
    return { identity: "" };
  }
}
