/** Long lists of options in the help, divided into groups with headings. */
import { type Command, Help, Option } from "commander";

/** The long names of options under each heading. The help keeps this order, so the common options come first. */
export type OptionGroups = Readonly<Record<string, readonly string[]>>;

const otherHeading = "Other options";

/** Call it when the command has all its options. Those that `groups` does not name come last. */
export function withOptionGroups(command: Command, groups: OptionGroups): Command {
  const named = Object.entries(groups).flatMap(([heading, names]) =>
    names.map((name) => optionOf(command, name).helpGroup(`${heading}:`)),
  );
  const rank = (option: Option): number => (named.includes(option) ? named.indexOf(option) : named.length);
  for (const option of command.options) if (!named.includes(option)) option.helpGroup(`${otherHeading}:`);
  return command
    .addHelpOption(new Option("-h, --help", "display help for command").helpGroup(`${otherHeading}:`))
    .configureHelp({
      visibleOptions: (shown) => new Help().visibleOptions(shown).sort((a, b) => rank(a) - rank(b)),
      // Commander would order the groups as their options were declared.
      groupItems: (_declared, sorted, headingOf) => new Help().groupItems(sorted, sorted, headingOf),
    });
}

function optionOf(command: Command, name: string): Option {
  const option = command.options.find(({ long }) => long === name);
  if (option === undefined) throw new Error(`the command ${command.name()} has no option ${name}`);
  return option;
}

/** The options by heading, as the help shows them. A command without groups has the one heading "Options". */
export function optionGroupsOf(command: Command): ReadonlyMap<string, readonly Option[]> {
  const help = command.createHelp();
  const options = help.visibleOptions(command);
  return help.groupItems(options, options, ({ helpGroupHeading = "Options:" }) => helpGroupHeading.slice(0, -1));
}
