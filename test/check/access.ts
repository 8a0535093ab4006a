/** The tables of docs/security.md: which role may make which call, and use which subjects of NATS. Pure. */
import { callAccess, callerRoles } from "../../src/cluster/authority/call-access.ts";
import { natsAccess } from "../../src/cluster/authority/nats-permissions.ts";
import { gossipRoles, nodeRoles, type Role, userRoles } from "../../src/cluster/authority/role.ts";

const begin = (name: string): string => `<!-- generated: ${name} -->`;
const roles: readonly Role[] = [...nodeRoles, ...userRoles];
const end = "<!-- end -->";

const tables: Readonly<Record<string, () => readonly string[]>> = {
  calls: callTable,
  nats: natsTable,
  gossip: gossipTable,
};

/** Replaces the generated parts of the page. */
export function withAccessTables(page: string): string {
  let text = page;
  for (const [name, table] of Object.entries(tables)) {
    const start = text.indexOf(begin(name));
    const stop = text.indexOf(end, start);
    if (start < 0 || stop < 0) throw new Error(`docs/security.md has no place for the table ${name}`);
    text = `${text.slice(0, start)}${[begin(name), "", ...table(), "", end].join("\n")}${text.slice(stop + end.length)}`;
  }
  return text;
}

function callTable(): readonly string[] {
  const rows = Object.entries(callAccess).map(([call, allowed]) => {
    const cells = callerRoles.map((role) => (allowed.includes(role) ? "yes" : ""));
    return row([`\`${call.replace(/^baton\.v1\./, "")}\``, ...cells]);
  });
  return [row(["call", ...callerRoles]), row(["---", ...callerRoles.map(() => "---")]), ...rows];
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

/** Subjects share a row if they concern the same stream, or its consumers, and the same roles may use them. */
function natsTable(): readonly string[] {
  const groups = Map.groupBy(natsRows, ([verb, subject]) => {
    const cells = roles.map((role) =>
      natsAccess[role][verb].some((pattern) => covers(pattern, subject)) ? "yes" : "",
    );
    return [purposeOf(subject), verb, ...cells].join(" | ");
  });
  const rows = [...groups].map(([cells, group]) =>
    row([group.map(([, subject]) => `\`${subject}\``).join(" "), cells]),
  );
  return [row(["subjects", "for", "action", ...roles]), row(["---", "---", "---", ...roles.map(() => "---")]), ...rows];
}

function purposeOf(subject: string): string {
  const stream = /BATON_[A-Z]+|KV_baton/.exec(subject)?.[0];
  if (stream === undefined) return subject.startsWith("$JS.") ? "JetStream" : "";
  if (/^\$JS\.(?:ACK|FC)\./.test(subject)) return `answers to consumers of ${stream}`;
  return /\.(?:STREAM|DIRECT)\./.test(subject) ? `reading ${stream}` : `consumers of ${stream}`;
}

function gossipTable(): readonly string[] {
  const cells = roles.map((role) => (gossipRoles.includes(role) ? "yes" : ""));
  return [row(["gossip", ...roles]), row(["---", ...roles.map(() => "---")]), row(["gets the key", ...cells])];
}

function row(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}
