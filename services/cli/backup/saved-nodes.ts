/**
 * Decides whether the restored host becomes the saved host's agent or gateway. That revokes the saved one and ends the drains of
 * its connections, so it must be gone. Pure.
 */

import type { NodeRole } from "../../../src/cluster/authority/role.ts";
import { parseConfigText } from "../../../src/runtime/config-file.ts";
import type { SavedHost } from "./archive.ts";

export const forwardingRoles: readonly NodeRole[] = ["agent", "gateway"];

export interface Succession {
  /** The agent or gateway that this host has of its own. */
  readonly own: readonly NodeRole[];
  /** `replaced`: this host has its address. A `silent` one may only be cut off. */
  readonly savedHost: "replaced" | "answers" | "silent";
}

type SavedService = SavedHost["services"][number];

export function nameOf({ configuration }: SavedService): string {
  return String(parseConfigText(configuration).get("name"));
}

/** Tells the operator why the service is not restored. Undefined if it is restored. */
export function reasonToLeave(service: SavedService, { own, savedHost }: Succession): string | undefined {
  const { role } = service;
  const name = nameOf(service);
  if (own.includes(role)) return `This host keeps its own ${role}. The saved ${role} ${name} stays a member.`;
  if (!forwardingRoles.includes(role) || savedHost === "replaced") return undefined;
  if (savedHost === "answers") return `The saved host still answers, so the ${role} ${name} stays there.`;
  // A gateway has no connections of its own, and the store knows no address of it.
  if (role === "gateway") return undefined;
  return `The agent ${name} stays with the saved host. If that is gone, run  baton nodes remove ${name} --dead`;
}
