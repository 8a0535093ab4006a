/**
 * Completion scripts for three shells. Each script determines the command from the words typed so far, then offers the
 * command's subcommands, options and values.
 */
import type { CompletionNode, CompletionOption } from "./tree.ts";

const lookUpSecondsMax = 3;

export const shellNames = ["bash", "zsh", "fish"] as const;
export type ShellName = (typeof shellNames)[number];

export const completionScripts: Record<ShellName, (tree: readonly CompletionNode[]) => string> = {
  bash: bashScript,
  zsh: zshScript,
  fish: fishScript,
};

function bashScript(tree: readonly CompletionNode[]): string {
  return lines([
    "# bash completion for baton",
    "_baton() {",
    // COMP_WORDS has an IPv6 address or an endpoint in pieces.
    `  local line="\${COMP_LINE:0:COMP_POINT}" words`,
    `  read -ra words <<< "\${line//=/ }"`,
    '  [[ $line == *[[:space:]=] ]] && words+=("")',
    `  local word typed="" current="\${words[-1]}" previous="\${words[-2]}" offered="" values="" kind=""`,
    `  local earlier=("\${words[@]:1:\${#words[@]}-2}")`,
    `  for word in "\${earlier[@]}"; do`,
    ...walk(tree),
    "  done",
    ...offers(tree),
    '  if [[ $values == "<file>" ]]; then',
    '    COMPREPLY=($(compgen -f -- "$current"))',
    "  else",
    `    COMPREPLY=($(compgen -W "\${values:-$offered}" -- "$current"))`,
    "  fi",
    // bash replaces only what follows the last colon.
    `  if [[ $current == *:* && $COMP_WORDBREAKS == *:* ]]; then COMPREPLY=("\${COMPREPLY[@]#"\${current%:*}:"}"); fi`,
    "}",
    "complete -F _baton baton",
  ]);
}

function zshScript(tree: readonly CompletionNode[]): string {
  return lines([
    "#compdef baton",
    "_baton() {",
    `  local word typed="" current="\${words[CURRENT]}" previous="\${words[CURRENT-1]}" offered="" values="" kind=""`,
    `  local -a earlier=("\${(@)words[2,CURRENT-1]}")`,
    `  for word in "\${earlier[@]}"; do`,
    ...walk(tree),
    "  done",
    ...offers(tree),
    '  if [[ $values == "<file>" ]]; then',
    "    _files",
    "  else",
    `    compadd -- \${=values:-\${=offered}}`,
    "  fi",
    "}",
    'if [[ $funcstack[1] == "_baton" ]]; then _baton "$@"; else compdef _baton baton; fi',
  ]);
}

/**
 * Appends the word to the command path if that is a subcommand. The code runs in bash and zsh, and avoids the name
 * `path`, which zsh reserves.
 */
function walk(tree: readonly CompletionNode[]): string[] {
  return [
    `    case "\${typed:+$typed }$word" in`,
    `      ${commandPaths(tree)
      .map((path) => `"${path}"`)
      .join("|")}) typed="\${typed:+$typed }$word" ;;`,
    "    esac",
  ];
}

function offers(tree: readonly CompletionNode[]): string[] {
  const values = tree.flatMap((node) =>
    node.options
      .filter((option) => option.takesValue)
      .map(
        (option) => `    "${node.path} ${option.flag}") values="${valuesOf(option)}" kind="${option.lookUp ?? ""}" ;;`,
      ),
  );
  return [
    '  case "$typed" in',
    ...tree.map((node) => `    "${node.path}") offered="${wordsOf(node).join(" ")}" kind="${node.lookUp ?? ""}" ;;`),
    "  esac",
    '  case "$typed $previous" in',
    ...values,
    "  esac",
    "  if [[ -n $kind && $current != -* ]]; then",
    `    values="$values$(${lookUpCommand(`"\${words[@]:0:1}"`, `"$kind" "\${earlier[@]}" "$current"`)})"`,
    "  fi",
  ];
}

/** baton limits its own wait for coordinators. `timeout` also ends a process that waits for a name server or a disk. */
function lookUpCommand(program: string, words: string): string {
  return `timeout ${lookUpSecondsMax} ${program} __complete ${words} </dev/null 2>/dev/null`;
}

function wordsOf(node: CompletionNode): string[] {
  return [...node.subcommands.map(({ name }) => name), ...node.choices, ...node.options.map(({ flag }) => flag)];
}

/** Returns one blank for a free-form value, so that the shell does not offer subcommands instead. */
function valuesOf(option: CompletionOption): string {
  if (option.file) return "<file>";
  return option.choices.length > 0 ? option.choices.join(" ") : " ";
}

function fishScript(tree: readonly CompletionNode[]): string {
  const paths = commandPaths(tree);
  return lines([
    "# fish completion for baton",
    "function __baton_path",
    "  set -l path",
    "  for word in (commandline -opc)[2..-1]",
    "    set -l longer (string join -- ' ' $path $word)",
    `    if contains -- $longer ${paths.map(fishQuote).join(" ")}`,
    "      set path (string split ' ' $longer)",
    "    end",
    "  end",
    "  string join -- ' ' $path",
    "end",
    "function __baton_at",
    '  test "$(__baton_path)" = "$argv[1]"',
    "end",
    "function __baton_values",
    "  set -l words (commandline -opc)",
    "  set -l current (commandline -ct | string replace -r -- '^--[^=]*=' '')",
    `  string match -q -- '-*' "$current"; and return`,
    `  ${lookUpCommand("$words[1]", '$argv[1] $words[2..-1] "$current"')}`,
    "end",
    "complete -c baton -f",
    ...tree.flatMap(fishNode),
  ]);
}

function fishNode(node: CompletionNode): string[] {
  const at = `complete -c baton -n ${fishQuote(`__baton_at ${fishQuote(node.path)}`)}`;
  return [
    ...node.subcommands.map(({ name, summary }) => `${at} -a ${name} -d ${fishQuote(summary)}`),
    ...(node.choices.length > 0 ? [`${at} -a ${fishQuote(node.choices.join(" "))}`] : []),
    ...(node.lookUp === undefined ? [] : [`${at} -a '(__baton_values ${node.lookUp})'`]),
    ...node.options.map(
      (option) => `${at} -l ${option.flag.replace(/^-+/, "")}${fishValue(option)} -d ${fishQuote(option.summary)}`,
    ),
  ];
}

function fishValue(option: CompletionOption): string {
  if (!option.takesValue) return "";
  if (option.file) return " -r -F";
  if (option.lookUp !== undefined) return ` -x -a '(__baton_values ${option.lookUp})'`;
  return option.choices.length > 0 ? ` -x -a ${fishQuote(option.choices.join(" "))}` : " -x";
}

function fishQuote(text: string): string {
  return `'${text.replace(/[\\']/g, "\\$&")}'`;
}

function commandPaths(tree: readonly CompletionNode[]): string[] {
  return tree.flatMap(({ path, subcommands }) =>
    subcommands.map(({ name }) => (path === "" ? name : `${path} ${name}`)),
  );
}

function lines(all: readonly string[]): string {
  return `${all.join("\n")}\n`;
}
