/** `baton floating init`: adds keepalived's addresses for planned drains, with the ports that are safe to keep. */
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { portsPerAddressMax } from "../../../../src/core/flow/port.ts";
import { entryOf } from "../../../../src/floating/draining.ts";
import { findObstacles } from "../../../../src/floating/handover/obstacles.ts";
import { findKeepalived } from "../../../../src/floating/keepalived/host-source.ts";
import { FloatingKernelReader } from "../../../../src/floating/kernel-reader.ts";
import { readPortUses } from "../../../../src/floating/ports/port-uses.ts";
import { type Proposal, readProposals, writeProposals } from "../../../../src/floating/ports/proposals.ts";
import { findUndecided } from "../../../../src/floating/ports/undecided.ts";
import { type ExitCode, exitCodes } from "../../exit-code.ts";
import { CommandFailed } from "../../failure.ts";
import type { Shell } from "../../shell.ts";
import { readShutdownLimit } from "../../shutdown/units.ts";
import { type Addition, type AddOptions, carryOut, planAddition } from "../addition.ts";
import { defaultStateDirectory } from "../edit.ts";
import { agentFile, type HostConfig, readFloating } from "../host-config.ts";
import { givenPortArguments } from "../ports.ts";
import { hasInput } from "./answer.ts";
import { chooseOptions, type InitPortOptions } from "./choice.ts";
import { peerFinder } from "./heard-peers.ts";
import { type Answer, askAboutPrograms, withAnswers } from "./questions.ts";
import { type AddressPorts, describePorts, portLines, portsJson } from "./view.ts";

export type InitOptions = AddOptions & InitPortOptions & { readonly yes?: true };

const shutdownOffer = "To drain before each reboot and shutdown too: baton drain-at-shutdown 5m";

interface SetUp {
  readonly shell: Shell;
  readonly kernelReader: FloatingKernelReader;
  readonly address: IpAddress | undefined;
  readonly options: InitOptions;
}

interface Plan {
  readonly addition: Addition;
  readonly proposals: ReadonlyMap<string, Proposal>;
  readonly ports: readonly AddressPorts[];
}

export async function init(shell: Shell, address: IpAddress | undefined, given: InitOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const config = await readFloating(given);
  const hasOtherMover = address !== undefined && findKeepalived(given).length === 0;
  const options: InitOptions = hasOtherMover ? given : { ...given, from: "keepalived" };
  using kernelReader = new FloatingKernelReader();
  const setUp = { shell, kernelReader, address, options };
  const { addition, proposals, ports } = await plan(setUp, config);
  if (!options.json) terminal.lines(portLines(ports));
  const settings = { stateDirectory: defaultStateDirectory(options), ...config, served: addition.floating };
  for (const { found, next } of findObstacles(kernelReader, settings))
    terminal.note(`warning: ${found}\nnext: ${next}`);
  const needsConsent = !options.dryRun && addition.changed && !options.yes;
  // Scripts know only the question for consent. So the others come after the set-up, and only if no answer was waiting.
  const isAttended = needsConsent && terminal.interactive && !options.json && !(await hasInput(shell));
  if (needsConsent && !(await isConfirmed(shell, options))) {
    terminal.note("Nothing was changed.");
    return exitCodes.failed;
  }
  const offersShutdown = options.drainAtShutdown === undefined && readShutdownLimit() === "off";
  const code = await carryOut(shell, addition, options, {
    json: { ports: portsJson(ports) },
    remarks: offersShutdown ? [shutdownOffer] : [],
    onWritten: () => writeProposals(agentFile(options), proposals),
  });
  if (!isAttended || (await hasInput(shell))) return code;
  const choices = addition.entries.map((entry) => ({ entry, proposal: proposals.get(entry.address) }));
  const answers = await askAboutPrograms(shell, findUndecided(kernelReader, choices));
  return answers.length === 0 ? code : await applyAnswers(setUp, answers);
}

async function applyAnswers(setUp: SetUp, answers: readonly Answer[]): Promise<ExitCode> {
  const { shell, options } = setUp;
  // The operator has seen the table of addresses.
  const quiet = { ...shell, terminal: { ...shell.terminal, lines: () => {}, note: () => {} } };
  const { addition, proposals } = await plan({ ...setUp, shell: quiet }, await readFloating(options), answers);
  return await carryOut(shell, addition, options, {
    json: {},
    onWritten: () => writeProposals(agentFile(options), proposals),
  });
}

async function plan(
  { shell, kernelReader, address, options }: SetUp,
  config: HostConfig | undefined,
  answers: readonly Answer[] = [],
): Promise<Plan> {
  const usesOf = readPortUses(kernelReader);
  const proposals = readProposals(agentFile(options));
  const addition = await planAddition({ terminal: shell.terminal, kernelReader, config }, address, options, {
    portOptionsOf(entry) {
      const last = entryOf(entry.address, config?.served ?? []) && proposals.get(entry.address);
      const choice = chooseOptions(entry, last, usesOf(entry.address), withAnswers(options, entry, answers));
      expectRoom(entry.address, choice.options.ports?.length ?? 0);
      proposals.set(entry.address, choice.proposal);
      return choice.options;
    },
    name: "init",
    argumentsAtPeer(entry) {
      const given = withAnswers(options, entry, answers);
      return [...givenPortArguments(given), ...(given.include ? [`--include ${given.include}`] : [])];
    },
    findPeers: peerFinder(shell, kernelReader),
    differsAtPeer: answers.length > 0,
  });
  return { addition, proposals, ports: addition.entries.map((entry) => describePorts(entry, usesOf(entry.address))) };
}

function expectRoom(address: IpAddress, count: number): void {
  if (count <= portsPerAddressMax) return;
  throw new CommandFailed(
    exitCodes.refused,
    `${address} would have ${count} ports and ranges, and the limit is ${portsPerAddressMax}`,
    "name wider ranges, like --include tcp/8000-8999",
  );
}

async function isConfirmed({ terminal, signal }: Shell, options: InitOptions): Promise<boolean> {
  if (terminal.interactive && !options.json)
    return await terminal.confirm(`Write this to ${agentFile(options)}?`, signal);
  throw new CommandFailed(
    exitCodes.wrongUsage,
    "nothing was changed, because the command can't ask you here",
    "add --yes",
  );
}
