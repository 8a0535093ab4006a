import type { Command } from "commander";
import type { Credential } from "../../../src/cluster/rpc/client/authority-client.ts";
import { action, addCommand, type Host } from "../command.ts";
import { exitCodes } from "../exit-code.ts";
import { table } from "../render/table.ts";
import type { Line } from "../render/text.ts";
import { type CommonOptions, withAuthority } from "../shell.ts";
import { warnOfOutdatedNats } from "./warnings.ts";

export function listCommand(group: Command, host: Host, noun: string, roles: readonly string[]): void {
  const { shell } = host;
  addCommand(
    group,
    {
      usage: "list",
      summary: `list the ${noun} with their certificates`,
      examples: [{ command: `baton ${noun} list --json`, what: "for a script" }],
    },
    { isDefault: true },
  ).action(
    action(host, (options: CommonOptions) =>
      withAuthority(shell, options, async (authority) => {
        const { credentials } = await authority.credentials();
        const found = credentials.filter(({ role }) => roles.includes(role));
        if (options.json) shell.terminal.json(found.map(({ fault, ...one }) => ({ ...one, ...(fault && { fault }) })));
        else shell.terminal.lines(credentialTable(found));
        return exitCodes.done;
      }),
    ),
  );
}

export function revokeCommand(group: Command, host: Host, kind: "node" | "user"): void {
  const { shell } = host;
  addCommand(group, {
    usage: "revoke",
    summary: `refuse all certificates of a ${kind}, within a minute`,
    examples: [{ command: `baton ${kind}s revoke ${kind === "node" ? "vm-c" : "alice"}`, what: "everywhere" }],
  })
    .argument("<name>", `name of the ${kind}`)
    .action(
      action(host, (name: string, options: CommonOptions) =>
        withAuthority(shell, options, async (authority) => {
          const certificates = await authority.revoke(name, kind === "user");
          if (options.json) shell.terminal.json({ revoked: name, certificates });
          else shell.terminal.lines([[`${name} is refused everywhere within a minute.`]]);
          await warnOfOutdatedNats(shell, authority);
          return exitCodes.done;
        }),
      ),
    );
}

function stateText({ revoked, fault, expiresAtMs }: Credential): string {
  const date = new Date(expiresAtMs).toISOString().slice(0, 10);
  if (revoked) return "revoked";
  if (fault === "not-yet-valid") return "not yet valid";
  return fault === "expired" ? `expired on ${date}` : `valid until ${date}`;
}

function credentialTable(found: readonly Credential[]): Line[] {
  // A renewal leaves the earlier certificate in the list until it expires.
  const keyOf = ({ role, name, revoked }: Credential): string => `${role} ${name} ${revoked}`;
  const latest = new Map(found.toSorted((a, b) => a.expiresAtMs - b.expiresAtMs).map((one) => [keyOf(one), one]));
  const rows = found.filter((one) => one === latest.get(keyOf(one))).map((one) => [one.name, one.role, stateText(one)]);
  return table(["NAME", "ROLE", "CERTIFICATE"], rows);
}
