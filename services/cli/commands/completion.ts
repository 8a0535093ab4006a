/** `baton completion`: prints a completion script that is generated from the command tree. */
import { Argument, type Command } from "commander";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, type Host } from "../command.ts";
import { completionScripts, type ShellName, shellNames } from "../completion/scripts.ts";
import { describeTree } from "../completion/tree.ts";
import { exitCodes } from "../exit-code.ts";

export function registerCompletion(program: Command, host: Host): void {
  addGroup(program, {
    usage: "completion",
    summary: catalogue.completion.summary,
    examples: [
      { command: "baton completion bash > /etc/bash_completion.d/baton", what: "install it for all users of bash" },
      {
        command: "baton completion zsh > /usr/local/share/zsh/site-functions/_baton",
        what: "install it for all users of zsh",
      },
      {
        command: "baton completion fish > ~/.config/fish/completions/baton.fish",
        what: "install it for the current user of fish",
      },
    ],
  })
    .addArgument(new Argument("<shell>", "shell that runs the script").choices(shellNames))
    .action(
      action(host, async (shell: ShellName) => {
        host.shell.terminal.write(completionScripts[shell](describeTree(program)));
        return exitCodes.done;
      }),
    );
}
