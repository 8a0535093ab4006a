/** `baton gossip`: replaces the key that encrypts gossip. */

import type { Command } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host } from "../command.ts";
import { exitCodes } from "../exit-code.ts";
import { type CommonOptions, withAuthority } from "../shell.ts";

export function registerGossip(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "gossip",
    summary: catalogue.gossip.summary,
    examples: [{ command: "baton gossip rotate-key", what: "replace it" }],
  });
  addCommand(group, {
    usage: "rotate-key",
    summary: "replace the key that encrypts the gossip, without stopping any service",
    examples: [{ command: "baton gossip rotate-key", what: "the rotation ends within three minutes" }],
  }).action(
    action(host, (options: CommonOptions) =>
      withAuthority(shell, options, async (authority) => {
        const atMs = await authority.rotateGossipKey();
        if (options.json) shell.terminal.json({ completeAtMs: atMs });
        else shell.terminal.lines([[`All members use only the new key from ${new Date(atMs).toISOString()} on.`]]);
        return exitCodes.done;
      }),
    ),
  );
}
