/** The tables of docs/internals/security.md: which role may make which call, and use which subjects of NATS. Pure. */
import { callAccess, callerRoles } from "../../src/cluster/authority/call-access.ts";
import { natsAccess } from "../../src/cluster/authority/nats-permissions.ts";
import { gossipRoles, nodeRoles, type Role, userRoles } from "../../src/cluster/authority/role.ts";
import { code, header, row, withBlocks } from "./generated-blocks.ts";

const roles: readonly Role[] = [...nodeRoles, ...userRoles];

const tables: Readonly<Record<string, () => readonly string[]>> = {
  calls: callTable,
  nats: natsTable,
  gossip: gossipTable,
};

/** Replaces the generated parts of the page. */
export function withAccessTables(page: string): string {
  return withBlocks(page, tables);
}

/** Calls share a row if they belong to the same service, and the same roles may make them. */
function callTable(): readonly string[] {
  const calls = Object.entries(callAccess).map(([call, allowed]) => {
    const [service = "", method = ""] = call.replace(/^baton\.v1\./, "").split("/");
    return { service, method, callers: callerRoles.filter((role) => allowed.includes(role)).join(", ") };
  });
  const rows = [...Map.groupBy(calls, ({ service }) => service)].flatMap(([service, own]) =>
    [...Map.groupBy(own, ({ callers }) => callers)].map(([callers, group]) =>
      row([code(service), group.map(({ method }) => code(method)).join(", "), callers]),
    ),
  );
  return [...header("service", "calls", "roles"), ...rows];
}

/** Whether a permission of NATS includes a subject, or all subjects of another permission. */
export function covers(pattern: string, subject: string): boolean {
  const [parts, words] = [pattern.split("."), subject.split(".")];
  const open = parts.at(-1) === ">";
  if (open ? words.length < parts.length : words.length !== parts.length) return false;
  return parts.every((part, index) => part === ">" || (part === "*" && words[index] !== ">") || part === words[index]);
}

/** Every permission that some role has. */
export const natsRows: readonly (readonly [verb: "publish" | "subscribe", subject: string])[] = (
  ["publish", "subscribe"] as const
).flatMap((verb) =>
  [...new Set(roles.flatMap((role) => natsAccess[role][verb]))].toSorted().map((subject) => [verb, subject] as const),
);

/** Subjects share an entry if the same roles may use them. Streams with the same permissions are named together. */
function natsTable(): readonly string[] {
  const groups = Map.groupBy(natsRows, ([verb, subject]) => {
    const allowed = roles.filter((role) => natsAccess[role][verb].some((pattern) => covers(pattern, subject)));
    return `${allowed.join(", ")} may ${verb}`;
  });
  const stream = /BATON_[A-Z]+|KV_baton/;
  return [...groups].flatMap(([permission, group]) => {
    const subjects = group.map(([, subject]) => subject);
    const forms = Map.groupBy(subjects, (subject) => subject.replace(stream, "<stream>"));
    const byStreams = Map.groupBy(forms, ([, each]) => each.flatMap((one) => one.match(stream) ?? []).join(", "));
    const lists = [...byStreams].map(
      ([streams, each]) => `${streams && `for ${streams}: `}${each.map(([form]) => code(form)).join(" ")}`,
    );
    return lists.length === 1
      ? [`- ${permission} ${lists[0]}`]
      : [`- ${permission}`, ...lists.map((list) => `  - ${list}`)];
  });
}

function gossipTable(): readonly string[] {
  return [`These roles get the key without which members refuse gossip: ${gossipRoles.join(", ")}.`];
}
