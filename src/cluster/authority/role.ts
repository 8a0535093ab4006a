/** The roles that a certificate can name, of nodes and of people. */

export const nodeRoles = ["coordinator", "tracker", "agent", "gateway"] as const;
export const personRoles = ["view", "operate", "administer"] as const;
/** `collect`: a log collector, which reads only events. */
export const userRoles = [...personRoles, "collect"] as const;

export type NodeRole = (typeof nodeRoles)[number];
export type UserRole = (typeof userRoles)[number];
export type Role = NodeRole | UserRole;

/** What a certificate proves. */
export interface Subject {
  readonly role: Role;
  readonly name: string;
}

export function roleOf(text: string): Role | undefined {
  return [...nodeRoles, ...userRoles].find((role) => role === text);
}

export function isNodeRole(role: Role): role is NodeRole {
  return nodeRoles.some((known) => known === role);
}

/** Roles that get the key of the gossip. */
export const gossipRoles: readonly Role[] = ["coordinator", "tracker", "agent"];
