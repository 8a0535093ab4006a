/** Commands that users guess, and the ones that they mean. The parser itself finds only similar spellings. */
import type { Command } from "commander";

type Guess = readonly [typed: string, meant: string];

/** The same verbs after another first word. */
function verbs(typed: string, meant: string, names: readonly string[]): readonly Guess[] {
  return names.map((name) => [`${typed} ${name}`.trim(), `${meant} ${name}`.trim()]);
}

function synonyms(meant: string, all: readonly string[]): readonly Guess[] {
  return all.map((typed) => [typed, meant]);
}

export const guesses: readonly Guess[] = [
  ...verbs("remap", "remaps", ["list", "show", "watch", "abort", "cut", "release", "deadline", "share"]),
  ...verbs("evacuate", "evacuations", ["show", "watch", "stop"]),
  ...verbs("", "remaps", ["abort", "cut", "watch"]),
  ...verbs("", "instances", ["cordon", "uncordon"]),
  ...verbs("", "cluster", ["members", "shards"]),
  ...verbs("nodes", "instances", ["cordon", "uncordon"]),
  ...synonyms("drain", ["instances drain", "nodes drain", "cluster drain", "maintenance"]),
  ...synonyms("resume", ["instances resume", "nodes resume", "cluster resume", "undrain", "floating undrain"]),
  ...synonyms("remap", ["move", "addresses move", "remaps add", "remaps create", "remaps start"]),
  ...synonyms("remaps abort", [
    "remap cancel",
    "remap stop",
    "remap undo",
    "remaps cancel",
    "remaps stop",
    "remaps undo",
  ]),
  ...synonyms("remaps show", ["remap status", "remaps status"]),
  ...synonyms("evacuations stop", ["evacuate abort", "evacuate cancel", "evacuations abort", "evacuations cancel"]),
  ...synonyms("nodes add", ["instances add", "gateways add"]),
  ...synonyms("instances", ["hosts"]),
  ...synonyms("flows", ["connections"]),
  ...synonyms("status", ["health"]),
];

/** Replaces the parser's error if the arguments begin with a guess. So a guess never hides a valid command. */
export function explainGuess(program: Command, args: readonly string[]): void {
  const guess = guesses.find(([typed]) => typed.split(" ").every((word, index) => args[index] === word));
  if (guess === undefined) return;
  const [typed, meant] = guess;
  const text = `error: unknown command '${typed}'\n(Did you mean baton ${meant}?)\n`;
  for (const command of [program, ...program.commands])
    command
      .configureOutput({ outputError: (_text, write) => write(text) })
      .showHelpAfterError(`next: baton ${meant} --help  shows its usage and examples`);
}
