/** One walkthrough for each benchmark and simulation that the documents give. It must end well and print figures. */
import { documentedCommands } from "../unit/docs/documented-commands.ts";
import { run, type Step } from "./step.ts";

/** Where a page leaves the other checkout to the reader, this one is compared with itself. */
const withOwnPeer = (command: string): string => command.replace("--peer FOLDER", '--peer "$PWD"');

export const measuring: Readonly<Record<string, readonly Step[]>> = Object.fromEntries(
  documentedCommands
    .filter(({ text }) => /^(?:npm run (?:bench|simulate) --|(?:bin\/)?node test\/soak\/figures\.ts) /.test(text))
    // Lines that start with ">" are npm's own.
    .map(({ text }) => [text, [run(withOwnPeer(text), /^[^>\n].*\d/m)]]),
);
