/** Asks the operator about the servers that baton does not know. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { PortRange } from "../../../../src/core/flow/port-range.ts";
import { listsOf } from "../../../../src/floating/ports/changes.ts";
import type { Undecided } from "../../../../src/floating/ports/undecided.ts";
import type { FloatingAddress } from "../../../../src/host/dataplane/floating/layout.ts";
import type { Shell } from "../../shell.ts";
import { askYesOrNo } from "./answer.ts";
import type { InitPortOptions } from "./choice.ts";

export interface Answer {
  readonly address: IpAddress;
  readonly port: PortRange;
  readonly keeps: boolean;
}

const introduction = `
baton does not know the following programs, so a drain breaks their connections.
It can keep them if old and new clients may talk to different hosts. That is not so with a database or a message broker.`;

/** A program without an answer stays undecided. Databases are never kept, so nobody is asked about them. */
export async function askAboutPrograms(shell: Shell, all: readonly Undecided[]): Promise<Answer[]> {
  const { terminal } = shell;
  const unknown = all.filter(({ isSafe, isConfigured, isDatabase }) => !isSafe && isConfigured && !isDatabase);
  const answers: Answer[] = [];
  if (unknown.length > 0) terminal.note(introduction);
  // One program name, such as java, may stand for a web server and for a broker.
  for (const uses of Map.groupBy(unknown, ({ program, port }) => `${program} ${port.split("/")[1]}`).values()) {
    const ports = [...new Set(uses.map(({ port }) => port))].join(" and ");
    const reply = await askYesOrNo(shell, `Keep the connections of ${uses[0]?.program} at ${ports}?`);
    if (reply === undefined) {
      terminal.note("\nNo answer came. To decide later, repeat the command with --include or --except.");
      break;
    }
    const keeps = reply === "yes";
    if (reply !== "later") answers.push(...uses.map(({ entry: { address }, port }) => ({ address, port, keeps })));
  }
  return answers;
}

/** The options that say the same as the answers. */
export function withAnswers<T extends InitPortOptions>(given: T, entry: FloatingAddress, all: readonly Answer[]): T {
  const those = (keeps: boolean): PortRange[] =>
    all.flatMap((answer) => (answer.address === entry.address && answer.keeps === keeps ? answer.port : []));
  const [kept, declined] = [those(true), those(false)];
  return {
    ...given,
    ...(kept.length > 0 && { include: [...(given.include ?? []), ...kept] }),
    ...(declined.length > 0 && { except: [...new Set([...listsOf(entry).except, ...declined])] }),
  };
}
