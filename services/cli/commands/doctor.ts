/** `baton doctor`: checks this host, and the coordinators and NATS servers that it must reach. */

import { type Command, Option } from "commander";
import { ownIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { defaultEndpoints } from "../../../src/runtime/discovery.ts";
import { withoutLogin } from "../../../src/runtime/endpoint.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, type Host } from "../command.ts";
import type { CheckResult } from "../doctor/check.ts";
import { applyFixes, fixesOf } from "../doctor/fix.ts";
import { exitCodes } from "../exit-code.ts";
import { checkJson, checkTable } from "../render/doctor.ts";
import { commaList } from "../repeated-options.ts";
import { yesOption } from "../shared-options.ts";
import { adoptOwnIdentity, type CommonOptions, endpointTexts, type Shell } from "../shell.ts";

interface DoctorOptions extends CommonOptions {
  readonly nats?: string;
  readonly config: string;
  readonly fix?: true;
  readonly yes?: true;
}

export function registerDoctor(program: Command, host: Host): void {
  const { shell } = host;
  const { terminal } = shell;
  addCommand(program, {
    usage: "doctor",
    summary: catalogue.doctor.summary,
    details:
      "The command checks the kernel, the installed programs, other programs' firewall and routing rules, and baton's configuration files. " +
      "It also checks that coordinators and NATS servers can be reached and have enough storage.\n\n" +
      "--fix asks before it changes anything. Without a terminal, it needs --yes.",
    exitCodes: "0 no check failed, 1 a check failed",
    examples: [
      { command: "baton doctor", what: "check this host and the coordinators in BATON_ENDPOINT" },
      { command: "baton doctor --nats 10.77.0.21:4222", what: "also check a NATS server" },
    ],
  })
    .option(
      "--nats <list>",
      "comma-separated NATS servers (default: $BATON_NATS_SERVERS, else those of the configuration)",
      commaList,
    )
    .addOption(
      new Option("--config <directory>", "directory of the services' configuration files")
        .default("/etc/baton")
        .env("BATON_DIRECTORY"),
    )
    .option("--fix", "show the commands that mend ufw, firewalld, Docker's rules or the agent's unit, and run them")
    .addOption(yesOption())
    .action(
      action(host, async (options: DoctorOptions) => {
        let results = await runChecks(shell, options);
        if (options.fix && (await applyFixes(shell, results, options.yes === true)))
          results = await runChecks(shell, options);
        if (options.json) terminal.json(results.map(checkJson));
        else terminal.lines(checkTable(results));
        if (!options.fix && !options.json && fixesOf(results).length > 0)
          terminal.note("For a remedy that lasts beyond a reboot, run  baton doctor --fix");
        return results.some(({ state }) => state === "failed") ? exitCodes.failed : exitCodes.done;
      }),
    );
}

async function runChecks(shell: Shell, options: DoctorOptions): Promise<CheckResult[]> {
  const { signal, env } = shell;
  const [hostChecks, clusterChecks, memberChecks, networkChecks, { checkStorage }, { checkPaths }] = await Promise.all([
    import("../doctor/host.ts"),
    import("../doctor/cluster.ts"),
    import("../doctor/members.ts"),
    import("../doctor/network.ts"),
    import("../doctor/storage.ts"),
    import("../doctor/paths.ts"),
  ]);
  const own = await adoptOwnIdentity(env);
  const network = await networkChecks.checkNetwork(options.config);
  const namedServers = listed(options.nats ?? env["BATON_NATS_SERVERS"] ?? "");
  const servers = namedServers.length > 0 ? namedServers : networkChecks.natsServersOf(network.services);
  const checkServer = async (written: string): Promise<CheckResult[]> => {
    const server = withoutLogin(written);
    const reached = await clusterChecks.checkNats(server);
    return reached.state === "ok" ? [reached, await checkStorage(server, signal, network.services)] : [reached];
  };
  const named = endpointTexts(shell, options);
  const endpoints =
    named.length > 0 ? named : defaultEndpoints(own.length > 0 ? own : networkChecks.coordinatorsOf(network.services));
  const { isMember = false, coordinators: ofHost = [] } =
    own.length > 0 ? {} : await adoptMemberIdentity(options.config, endpoints);
  const ownNames = [network.services.agent, network.services.coordinator].flatMap((service) => service?.name ?? []);
  // On a member, only its own checks decide the exit code. The leader's reports may be about other hosts, or older than a fix.
  const ofCluster = (result: CheckResult): CheckResult =>
    isMember && result.state === "failed" ? { ...result, state: "limited" } : result;
  const [host, coordinators, nodes, nats, dates, paths, disks] = await Promise.all([
    Promise.all([
      hostChecks.checkNode(),
      hostChecks.checkPrivileges(),
      hostChecks.checkLibnftables(),
      hostChecks.checkNft(network.services),
      hostChecks.checkMarks(network.services),
      hostChecks.checkConntrack(network.services),
      hostChecks.checkVxlan(),
      hostChecks.checkSockDestroy(),
    ]),
    Promise.all([
      ...endpoints.map((endpoint) => clusterChecks.checkCoordinator(endpoint, signal)),
      ...(endpoints.length > 0 ? [memberChecks.checkCertificates(endpoints, signal).then(ofCluster)] : []),
    ]),
    clusterChecks.checkNodes(endpoints, signal),
    Promise.all(servers.map(checkServer)),
    memberChecks.checkHostDates(options.config, signal),
    checkPaths(endpoints.length > 0 ? endpoints : ofHost, ownNames, signal),
    import("../doctor/disks.ts").then(({ checkDisks }) => checkDisks(options.config)),
  ]);
  const sync = await (await import("../doctor/nats-sync.ts")).checkSync(
    servers.map(withoutLogin),
    options.config,
    signal,
  );
  return [
    ...host,
    ...disks,
    ...dates,
    ...network.results,
    ...coordinators,
    ...nodes.map(ofCluster),
    ...paths,
    ...nats.flat(),
    ...sync,
  ];
}

/** `isMember` is false on a coordinator's host, and in a cluster without certificates. */
async function adoptMemberIdentity(
  directory: string,
  endpoints: readonly string[],
): Promise<{ readonly isMember: boolean; readonly coordinators: readonly string[] }> {
  const settings = (await import("../../../src/runtime/host-settings.ts")).hostSettings(directory);
  const coordinators = (await import("../members/host-identity.ts")).actAsMember(settings, endpoints);
  return { isMember: settings.coordinator === undefined && ownIdentity() !== undefined, coordinators };
}

function listed(text: string): readonly string[] {
  return text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
}
