/** `baton nodes add-token`, `tokens` and `revoke-token`: the reusable tokens with which the instances of a group join. */
import { type Command, InvalidArgumentError } from "commander";
import {
  forgetAfterMaxMs,
  forgetAfterMinMs,
  parseReusableToken,
  prefixFault,
  type ReusableTokenView,
  reusableLifetimeMaxMs,
  reusableLimitMax,
} from "../../../src/cluster/authority/reusable-token.ts";
import { formatDuration } from "../../../src/core/api/duration.ts";
import { action, addCommand, durationArgument, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { table } from "../render/table.ts";
import type { Line } from "../render/text.ts";
import { type CommonOptions, type Shell, withAuthority } from "../shell.ts";

interface AddOptions extends CommonOptions {
  readonly limit: number;
  readonly valid?: number;
  readonly forgetAfter?: number;
}

const defaultLifetimeMs = 90 * 86_400_000;
const defaultForgetAfterMs = 15 * 60_000;

export function registerTokens(group: Command, host: Host): void {
  const { shell } = host;
  addCommand(group, {
    usage: "add-token",
    summary: "print a command with which many instances join, such as those of an autoscaling group",
    details: "The cluster forgets and revokes such an instance when it stays away, unless it is in use.",
    examples: [{ command: "baton nodes add-token web- --limit 20", what: "for 20 hosts whose names begin with web-" }],
  })
    .argument("<prefix>", "how the names of the instances begin", prefixArgument)
    .requiredOption("--limit <number>", "how many hosts may be in the cluster with this token at a time", limitArgument)
    .option("--valid <duration>", "how long the token is valid (default: 90d)", within(1, reusableLifetimeMaxMs))
    .option(
      "--forget-after <duration>",
      "how long a host may be away (default: 15m)",
      within(forgetAfterMinMs, forgetAfterMaxMs),
    )
    .action(action(host, (prefix: string, options: AddOptions) => addToken(shell, prefix, options)));
  addCommand(group, {
    usage: "tokens",
    summary: "list the reusable tokens, without their secrets",
    examples: [{ command: "baton nodes tokens --json", what: "with the names of their hosts" }],
  }).action(action(host, (options: CommonOptions) => listTokens(shell, options)));
  addCommand(group, {
    usage: "revoke-token",
    summary: "let no further host join with a reusable token",
    details: "The hosts that have joined with it stay.",
    examples: [{ command: "baton nodes revoke-token 5f0c6a1e9b3d2c47", what: "by its id" }],
  })
    .argument("<id>", "id from `baton nodes tokens`, or the token itself")
    .action(action(host, (id: string, options: CommonOptions) => revokeToken(shell, id, options)));
}

function addToken(shell: Shell, prefix: string, options: AddOptions): Promise<ExitCode> {
  const { limit, valid: lifetimeMs = defaultLifetimeMs, forgetAfter: forgetAfterMs = defaultForgetAfterMs } = options;
  return withAuthority(shell, options, async (authority) => {
    const created = await authority.createReusableToken({ prefix, limit, lifetimeMs, forgetAfterMs });
    const { id, token, endpoints, expiresAtMs } = created;
    const command = `baton join ${endpoints.join(",")} ${token}`;
    if (options.json) shell.terminal.json({ id, prefix, limit, forgetAfterMs, command, expiresAtMs });
    else shell.terminal.write(`${command}\n`);
    return exitCodes.done;
  });
}

function listTokens(shell: Shell, options: CommonOptions): Promise<ExitCode> {
  return withAuthority(shell, options, async (authority) => {
    const tokens = await authority.reusableTokens();
    if (options.json) shell.terminal.json(tokens.map((token) => ({ ...token, hosts: [...token.hosts] })));
    else shell.terminal.lines(tokens.length === 0 ? [["no reusable tokens"]] : tokenTable(tokens));
    return exitCodes.done;
  });
}

function revokeToken(shell: Shell, text: string, options: CommonOptions): Promise<ExitCode> {
  const id = parseReusableToken(text)?.id ?? text;
  return withAuthority(shell, options, async (authority) => {
    await authority.revokeReusableToken(id);
    if (options.json) shell.terminal.json({ revoked: id });
    else shell.terminal.lines([["The token is revoked. The hosts that have joined with it stay."]]);
    return exitCodes.done;
  });
}

function tokenTable(tokens: readonly ReusableTokenView[]): Line[] {
  const rows = tokens.map(({ id, prefix, hosts, limit, forgetAfterMs, state, expiresAtMs }) => {
    const date = new Date(expiresAtMs).toISOString().slice(0, 10);
    const stateText = state === "revoked" ? state : `${state} ${state === "valid" ? "until" : "on"} ${date}`;
    return [id, prefix, `${hosts.length} of ${limit}`, formatDuration(forgetAfterMs), stateText];
  });
  return table(["ID", "PREFIX", "HOSTS", "FORGET AFTER", "TOKEN"], rows);
}

function prefixArgument(text: string): string {
  const expected = prefixFault(text);
  if (expected !== undefined) throw new InvalidArgumentError(`Expected ${expected}.`);
  return text;
}

function limitArgument(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= reusableLimitMax) return Number(text);
  throw new InvalidArgumentError(`Expected a whole number from 1 to ${reusableLimitMax}.`);
}

function within(minMs: number, maxMs: number): (text: string) => number {
  return (text) => {
    const ms = durationArgument(text);
    if (ms >= minMs && ms <= maxMs) return ms;
    throw new InvalidArgumentError(`Expected ${formatDuration(minMs)} to ${formatDuration(maxMs)}.`);
  };
}
