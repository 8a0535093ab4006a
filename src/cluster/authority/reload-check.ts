/**
 * nats-server does not say whether it has loaded a changed configuration. So each list of users gets one more user, whose key
 * depends on the list. A server that admits this user has the list.
 */
import { createHmac } from "node:crypto";
import { type NatsKey, natsKeyOf } from "./nats-key.ts";
import type { NatsUser } from "./nats-permissions.ts";

/** All coordinators compute the same key. */
export function reloadCheckKey(users: readonly NatsUser[], authorityKey: string): NatsKey {
  const list = users.map(({ natsKey }) => natsKey).join();
  return natsKeyOf(createHmac("sha256", authorityKey).update(`reload check ${list}`).digest());
}

/** The added user has the role of a gateway, which may do nothing in NATS. */
export function withReloadCheck(users: readonly NatsUser[], authorityKey: string): readonly NatsUser[] {
  return [...users, { role: "gateway", name: "reload-check", natsKey: reloadCheckKey(users, authorityKey).publicKey }];
}
