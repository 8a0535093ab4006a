/** Every command of the README, of docs and of examples is run: by a walkthrough, by another test, or by .ci/run. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { building } from "../../walkthrough/building.ts";
import { composing } from "../../walkthrough/composing.ts";
import { draining, floating, keepAlive } from "../../walkthrough/floating.ts";
import { installing } from "../../walkthrough/installing.ts";
import { measuring } from "../../walkthrough/measuring.ts";
import { firstSteps, operating, pairSteps } from "../../walkthrough/operating.ts";
import { packages } from "../../walkthrough/packages.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { serving } from "../../walkthrough/serving.ts";
import { tutorials } from "../../walkthrough/tutorial.ts";
import {
  commandsOf,
  type DocumentedCommand,
  documentedCommands,
  isSamePlace,
  isTypedAs,
  outputsOf,
} from "./documented-commands.ts";
import { pageAt, pages } from "./pages.ts";

const [twoMachines, drivers] = [
  "test/system/basic/edge-two-machines.test.ts",
  "test/soak/networks/alone/edge-drivers.test.ts",
];

const collectors = "test/system/subscribers/collectors.test.ts";
const failedEvents = "test/system/subscribers/failed-events.test.ts";
const autoscaling = "test/system/cluster/autoscaling.test.ts";

/** Commands outside the walkthroughs: the file that runs each, and the code that does so. */
const elsewhere: readonly (readonly [command: string, file: string, code: string])[] = [
  ["npm test", ".ci/run", " npm test\n"],
  ["npm start", "test/system/keep-alive/recipes.test.ts", '"exec npm start"'],
  ["npm run demo", ".ci/run", " npm run demo;"],
  ["npm run package", "test/soak/built-packages.ts", "npm run package --"],
  ["baton demo", "package.json", '"demo": "sh bin/setup lab && bin/baton demo"'],
  ["baton demo floating", "test/system/operations/lab-pair.test.ts", '["demo", "floating"]'],
  ["baton demo --console", "test/support/console-demo.ts", '["demo", "--console"]'],
  ["npm run demo -- --console", "test/soak/docs/console-demo.test.ts", "startConsoleDemo()"],
  ["baton console", "test/system/operations/deb.script.sh", "exec baton console"],
  [
    "baton console --listen 0.0.0.0:7480 --read-only",
    "test/system/operations/deb.script.sh",
    "baton console --listen 0.0.0.0:7480 --read-only",
  ],
  ['eval "$(npx --no baton lab env)"', "test/system/operations/package.test.ts", 'lab("env")'],
  ["node move-and-follow.mjs", "test/system/operations/package.test.ts", '"move-and-follow.mjs", "README.md"'],
  ["systemctl reboot", "test/soak/debian/alone/debian-shutdown.test.ts", 'run("systemctl reboot")'],
  ["systemctl stop keepalived", "test/soak/debian/debian-floating.test.ts", 'run("systemctl stop keepalived")'],
  [
    "baton addresses --floating --json",
    "test/system/floating/floating-cluster.test.ts",
    'json("addresses", "--floating")',
  ],
  [
    "baton users add logs --role collect --export keys",
    "test/system/subscribers/added-collector.ts",
    '"collect", "--export"',
  ],
  [
    "baton flows --follow --json --durable logs",
    "test/system/subscribers/collectors.test.ts",
    '"--follow", "--json", "--durable", "logs"',
  ],
  ["baton subscriptions add vector --user logs", collectors, '"add", "vector", "--user", "logs"'],
  ["baton subscriptions add telegraf --user logs --push", collectors, '"add", "telegraf", "--user", "logs", "--push"'],
  ["baton subscriptions remove vector --user logs", collectors, '"vector --user logs"'],
  ["baton subscriptions show audit", failedEvents, '"show", "audit"'],
  ["baton subscriptions set-aside audit connections-1-1", failedEvents, '"set-aside", "audit", "connections-1-1"'],
  ["baton subscriptions discard audit --all", failedEvents, '"discard", "audit", "--all"'],
  ["baton subscriptions redeliver audit --all", failedEvents, '"redeliver", "audit", "--all"'],
  ["baton subscriptions redeliver audit audit-3-0", failedEvents, '"redeliver", "audit", "audit-3-0"'],
  ["baton subscriptions discard audit Connections-1-1", failedEvents, '"discard", "audit", "Connections-1-1"'],
  ["baton users export keys", "test/system/basic/standard-clients.test.ts", '"users", "export"'],
  ["baton nodes rotate-authority", "test/soak/security/rotate-authority.test.ts", '"nodes", "rotate-authority"'],
  ["ss -tn src 10.0.1.100", "test/system/basic/floating-commands.test.ts", '"ss -tn src 10.0.1.100"'],
  ["baton floating init", "test/system/floating/floating-init.test.ts", "baton floating init"],
  ["baton floating init [address]", "test/system/floating/floating-init.test.ts", 'init("lb1", lan.address'],
  ["baton floating history", "test/system/floating/floating-history.test.ts", '"floating", "history"'],
  ["baton floating add --from keepalived", "test/system/floating/floating-import.test.ts", "--from keepalived"],
  [
    "baton addresses set 10.0.1.100 --standby vm-a,vm-b",
    "test/system/edges/covering-pair.ts",
    '"--standby", "vm-a,vm-b"',
  ],
  ["baton addresses take 10.0.1.100", "test/soak/floating/alone/covering-pair.test.ts", 'take("vm-b", address)'],
  ["baton addresses take 10.0.1.100 --force", "test/soak/floating/alone/covering-pair.test.ts", 'address, "--force"'],
  ["baton nodes add-token web- --limit 20", autoscaling, "baton nodes add-token"],
  ["baton nodes remove vm-b --dead", "test/system/cluster/one-cluster.test.ts", '"remove", "vm-b", "--dead"'],
  ["baton nodes tokens", autoscaling, "baton nodes tokens"],
  ["baton nodes revoke-token $id", autoscaling, "baton nodes revoke-token"],
  ["baton drain vm-a", "test/soak/networks/firewall-ports.test.ts", 'run("baton drain vm-a"'],
  ["baton init --hosting", "test/system/tour/hosting.test.ts", '"--hosting"'],
  ["baton init --agent --agents vm-b", twoMachines, '"init", "--agent", "--agents", "vm-b"'],
  ["baton addresses add 10.0.1.100 --instance vm-a --edge lan", twoMachines, '"--instance", "vm-a", "--edge", "lan"'],
  ["baton remap 10.0.1.100 --to vm-b --wait completed", twoMachines, '"remap", address, "--to", "vm-b"'],
  [
    "baton init --hosting --agent --agents vm-b",
    "test/system/tour/hosting.test.ts",
    '"init", "--hosting", "--agent", "--agents"',
  ],
  ["baton init --fabric 10.0.0.0/16,10.1.0.0/16", "test/soak/networks/fabric.test.ts", '["init", "--fabric", '],
  ["baton edges test mycloud 203.0.113.10", "test/unit/cli/edges-command.test.ts", '"edges", "test", "mycloud"'],
  ["baton edges run <name> <verb>", "src/coordinator/edges/config.ts", '"edges", "run", name'],
  ["baton addresses --json", drivers, 'fixture.baton("addresses")'],
  ["sh bin/setup edges", "package.json", "sh bin/setup soak"],
  ["baton rehearse 10.0.1.101", "test/walkthrough/serving.ts", "(baton rehearse 10.0.1.101 "],
  ["docker build -f packaging/Dockerfile -t baton .", "test/containers/engine/build-image", "\nbuild --tag baton\n"],
];

/** Pages whose commands one test reads and runs. */
const wholePages = {
  "docs/requirements.md": "test/soak/networks/firewall-ports.test.ts",
  "docs/setup/kubernetes.md": "test/soak/kubernetes/nftables.test.ts",
  "docs/setup/aws.md": "test/soak/docs/aws-resize.test.ts",
  "docs/setup/autoscaling.md": autoscaling,
  "docs/operations/fleet.md": "test/soak/packages/fleet.test.ts",
  "examples/README.md": "test/support/packed-package.ts",
  "examples/testcontainers/README.md": "test/containers/example.test.ts",
  ...Object.fromEntries(
    ["subscriber", "rolling-upgrade", "grpc-python", "grpc-node", "nats"].map((folder) => [
      `examples/${folder}/README.md`,
      "test/system/operations/package.test.ts",
    ]),
  ),
  "docs/setup/edges.md": "test/soak/networks/edge-pages.test.ts",
};

const notRun = [
  // It starts the walkthroughs, so they can't run it.
  "npm run soak",
  // Commands for contributors, as in CONTRIBUTING.md. `npm test` runs the checks, and compares what the other two write.
  "npm run check",
  "npm run generate",
  "npx vitest run --project unit -u test/unit/cluster/bus",
  // Neither Debian nor npm has NATS's command line. A walkthrough creates the same record with NATS's library.
  blockWith("docs/internals/shards.md", "nats kv create").trim(),
  // The walkthroughs' hosts have no ufw.
  "ufw enable",
  // They have no dnf either. test/soak/packages/formats.test.ts uses rpm.
  "dnf install ./baton-0.8.0-1.x86_64.rpm",
  "dnf remove baton",
];

const steps = [
  firstSteps,
  pairSteps,
  composing,
  Object.values(floating),
  Object.values(packages),
  Object.values(draining),
  Object.values(keepAlive),
  ...Object.values(serving).map(({ steps }) => steps),
  ...[tutorials, operating, building, installing, measuring].flatMap((all) => Object.values(all)),
].flat();
const exceptions = [...elsewhere.map(([command]) => command), ...notRun];

/** Output that a test outside the walkthroughs passes to `expectShown`: the page, the start of the command, and the file. */
const comparedElsewhere: readonly (readonly [page: string, command: string, file: string])[] = [
  ["docs/setup/drivers.md", "baton edges test", "test/unit/cli/edges-command.test.ts"],
  ["docs/operations/logs.md", "baton subscriptions add", collectors],
  ["docs/programs/subscribers.md", "baton subscriptions show", failedEvents],
  ["docs/programs/subscribers.md", "baton subscriptions redeliver", failedEvents],
  ["docs/runbook.md", "baton status", "test/soak/store/no-backup.test.ts"],
  ["docs/setup/kubernetes.md", "kubectl events", "test/system/kubernetes/chart.test.ts"],
  ["docs/setup/autoscaling.md", "baton nodes", autoscaling],
  ["docs/setup/aws.md", "baton drain", "test/soak/docs/aws-resize.test.ts"],
  ["docs/setup/aws.md", "baton addresses", "test/soak/docs/aws-resize.test.ts"],
  ...["aws", "edges"].flatMap((edge) =>
    ["baton edges test", "baton addresses"].map(
      (command) => [`docs/setup/${edge}.md`, command, "test/walkthrough/edge-page.ts"] as const,
    ),
  ),
];

describe("a block of output", () => {
  const outputs = pages.flatMap(outputsOf);
  const places = steps.flatMap(({ shownAt = [] }) => shownAt);

  it("is compared with the real output", () => {
    const missing = outputs.filter(
      (output) =>
        !places.some((place) => isSamePlace(place, output)) &&
        !comparedElsewhere.some(([page, command]) => page === output.page && output.command.startsWith(command)),
    );
    expect(missing, "wrap its step in `shown`").toEqual([]);
    for (const [, , file] of comparedElsewhere)
      expect(readFileSync(join(repositoryRoot, file), "utf8"), file).toContain("expectShown(");
  });

  it("exists for every step that names one", () => {
    expect(places.filter((place) => !outputs.some((output) => isSamePlace(place, output)))).toEqual([]);
  });

  it("shows something", () => {
    expect(outputs.filter(({ text }) => !/\w/.test(text))).toEqual([]);
  });
});

describe("a command in the README or in docs", () => {
  it("is run by a test", () => {
    const typed = [...steps.map(({ command }) => command), ...exceptions];
    const isRunWhole = ({ page, place }: DocumentedCommand) => place === "block" && page in wholePages;
    const missing = documentedCommands.filter((command) => !isRunWhole(command) && !typed.some(isTypedAs(command)));
    expect(
      missing.map(({ page, text }) => `${page}: ${text}`),
      "add a step in test/walkthrough",
    ).toEqual([]);
  });

  it.each(Object.entries(tutorials))(
    "of %s is run in the order of the page, with no step between",
    (path, tutorial) => {
      const typed = commandsOf(pageAt(path)).filter(({ place }) => place === "block");
      expect(tutorial.map(({ command }) => command)).toEqual(typed.map(({ text }) => text));
    },
  );

  it.each(elsewhere)("`%s` is run by %s", (_command, file, code) => {
    expect(readFileSync(join(repositoryRoot, file), "utf8")).toContain(code);
  });

  it("exists for every entry outside the walkthroughs", () => {
    expect(exceptions.filter((text) => !documentedCommands.some((command) => isTypedAs(command)(text)))).toEqual([]);
  });

  it("is found in blocks and in text, also across lines", () => {
    const text = "Run `baton\nremaps`, see `leaseMs`.\n```sh\n# it's first\nany a#b # why\nput '{\n#}' \\\n c\n```\n";
    const found = commandsOf({ path: "page.md", text }).map((command) => command.text);
    expect(found).toEqual(["any a#b", "put '{\n#}' \\\n c", "baton remaps"]);
  });

  it.each([
    ["block", "baton remaps", "baton remaps --json", false],
    ["text", "baton remap", "baton remap 203.0.113.10", true],
    ["text", "baton remap", "baton remaps", false],
    ["text", "baton remap", "baton remap --help", false],
    ["text", "baton remaps cut <id>", "baton remaps cut $id", true],
    ["text", "baton remaps cut ID", "baton remaps cut --help", false],
    ["text", "baton remap ADDRESS --to INSTANCE", "baton remap a --to b --dry-run", false],
  ] as const)("in a %s, `%s`, counts as run by `%s`: %s", (place, text, typed, expected) => {
    expect(isTypedAs({ page: "page.md", place, text })(typed)).toBe(expected);
  });
});
