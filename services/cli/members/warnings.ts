/** Warnings after a command has changed the cluster's members. The change has succeeded, so a failed call only omits them. */
import { inboxOf } from "../../../src/cluster/authority/nats-permissions.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import type { AuthorityClient } from "../../../src/cluster/rpc/client/authority-client.ts";
import type { Shell } from "../shell.ts";

export async function warnOfOutdatedNats({ terminal }: Shell, authority: AuthorityClient): Promise<void> {
  const servers = (await authority.credentials().catch(() => undefined))?.natsOutdated ?? [];
  if (servers.length === 0) return;
  const { found, next } = (await import("../doctor/members.ts")).outdatedNats(servers);
  terminal.note(`warning: ${found}\nnext: ${next}`);
}

export async function warnOfSharedAccount(
  { terminal }: Shell,
  authority: AuthorityClient,
  collector: Subject,
): Promise<void> {
  if (!(await authority.credentials().catch(() => undefined))?.natsAccountShared) return;
  terminal.note(
    `warning: all members share one account in NATS, so a NATS client needs the inbox prefix ${inboxOf(collector)}\n` +
      'next: to allow the default inbox, do step 6 of "A running cluster" in docs/operations/security.md',
  );
}

export async function warnOfSameName(
  { terminal }: Shell,
  authority: AuthorityClient,
  { role, name }: Subject,
): Promise<void> {
  const known = (await authority.credentials().catch(() => undefined))?.credentials ?? [];
  if (!known.some((one) => one.role === role && one.name === name && !one.revoked && one.fault !== "expired")) return;
  terminal.note(
    `warning: the ${role} ${name} has a certificate already, which stays valid when another host joins\n` +
      `next: to replace the host, run  baton nodes revoke ${name}  and then this command again`,
  );
}
