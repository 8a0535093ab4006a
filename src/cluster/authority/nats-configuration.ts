/** The part of nats-server's configuration that says who may connect. It contains no secret. */

import { accountOf, natsAccounts, storeAccount } from "./nats-accounts.ts";
import { accessOf, everyInbox, inboxOf, type NatsAccess, type NatsUser } from "./nats-permissions.ts";

export type AnonymousAccess =
  /** The server refuses clients without a key. */
  | "refused"
  /** They may do everything, as while a running cluster becomes secure. */
  | "everything"
  /** They connect and may do nothing: nats-server can't change `no_auth_user` while it runs. */
  | "nothing";

export interface NatsTls {
  readonly certificateFile: string;
  readonly keyFile: string;
}

const userForm = /^U[A-Z2-7]{55}$/;

/**
 * A server that accepts clients without a key keeps all users in the global account, because the streams of a cluster that
 * began without certificates are there. That account can't export anything. Any other server gets separate accounts.
 * `systemKeys`: of those who may change a cluster of servers.
 */
export function natsConfiguration(
  users: readonly NatsUser[],
  anonymous: AnonymousAccess,
  tls: NatsTls | undefined,
  systemKeys: readonly string[] = [],
): string {
  const valid = users.filter(({ natsKey }) => userForm.test(natsKey));
  return [
    "# Written by baton's coordinator, which replaces it when a node joins or is revoked.",
    ...(tls === undefined
      ? []
      : [`tls { cert_file: "${tls.certificateFile}", key_file: "${tls.keyFile}", timeout: 5 }`]),
    ...(anonymous === "refused" ? separateAccounts(valid, systemKeys) : globalAccount(valid, anonymous)),
    "",
  ].join("\n");
}

/** nats-server activates the imports of a new collector's account only when it loads the configuration a second time. */
export function addsAccount(before: string, after: string): boolean {
  return (after.match(/^ {2}BATON_COLLECTOR_\S+ \{$/gm) ?? []).some((heading) => !before.includes(heading));
}

function separateAccounts(users: readonly NatsUser[], systemKeys: readonly string[]): readonly string[] {
  const accounts = natsAccounts(users).flatMap(({ name, exports, imports }) =>
    section(name, [
      ...(name === storeAccount ? ["jetstream: enabled"] : []),
      ...list("exports", exports.map(toJson)),
      ...list("imports", imports.map(toJson)),
      ...list(
        "users",
        users.filter((user) => accountOf(user) === name).flatMap((user) => userLines(user, accessOf(user))),
      ),
    ]),
  );
  const systemUsers = systemKeys.filter((key) => userForm.test(key)).map((key) => `{ nkey: ${key} }`);
  const system = systemUsers.length === 0 ? [] : section("$SYS", list("users", systemUsers));
  return section("accounts", [...accounts, ...system]);
}

function globalAccount(users: readonly NatsUser[], anonymous: "everything" | "nothing"): readonly string[] {
  const nothing = `, permissions: { publish: { deny: ">" }, subscribe: { deny: ">" } }`;
  const keyless = `{ user: anonymous, password: anonymous${anonymous === "nothing" ? nothing : ""} }`;
  return [
    "no_auth_user: anonymous",
    ...section(
      "authorization",
      list("users", [...users.flatMap((user) => userLines(user, withOwnInboxOnly(user))), keyless]),
    ),
  ];
}

function withOwnInboxOnly(user: NatsUser): NatsAccess {
  const { publish, subscribe } = accessOf(user);
  return { publish, subscribe: subscribe.map((subject) => (subject === everyInbox ? `${inboxOf(user)}.>` : subject)) };
}

function userLines(user: NatsUser, { publish, subscribe }: NatsAccess): readonly string[] {
  const allow = (subjects: readonly string[]): string => toJson(subjects.length === 0 ? { deny: ">" } : subjects);
  const permissions = `{ publish: ${allow(publish)}, subscribe: ${allow(subscribe)} }`;
  return [`# ${user.role} ${user.name}`, `{ nkey: ${user.natsKey}, permissions: ${permissions} }`];
}

function section(name: string, lines: readonly string[]): readonly string[] {
  return [`${name} {`, ...lines.map((line) => `  ${line}`), "}"];
}

function list(name: string, lines: readonly string[]): readonly string[] {
  return [`${name}: [`, ...lines.map((line) => `  ${line}`), "]"];
}

/** nats-server's syntax includes JSON with white space between the tokens. */
function toJson(value: object): string {
  return JSON.stringify(value, undefined, 1).replace(/\n\s*/g, " ");
}
