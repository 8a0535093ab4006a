/**
 * Rules for imports: which folders may import which, as the code map says, and no import cycles. Also which folders may
 * read the time themselves. Pure: check.ts passes the files.
 */

export interface SourceFile {
  /** Path from the repository's root, with slashes: src/core/flow/flow.ts. */
  readonly path: string;
  readonly text: string;
}

export interface Violation {
  readonly path: string;
  readonly line: number;
  readonly message: string;
}

/** A folder may import only from itself and from folders before it. The longest matching path applies. */
export const folderOrder = [
  "src/core/flow",
  "src/core/placement",
  "src/core/api",
  "src/core/reach",
  "src/core/clients",
  "src/core/node",
  "src/core/connections",
  "src/core/inventory",
  "src/core/serving",
  "src/core/maintenance",
  "src/core/remap",
  "src/core/evacuation",
  "src/core/failover",
  "src/core/status",
  "src/runtime",
  "src/host/dataplane",
  "src/host/kernel",
  "src/host/connections",
  "src/host/checks",
  "src/host/hooks",
  "src/host/test-connections",
  "src/host/databases",
  "src/host/proof",
  "src/host/rehearsal",
  "src/floating",
  "src/balanced",
  "src/kubernetes",
  "src/cluster/gossip",
  "src/cluster/authority",
  "src/cluster/gossip/io",
  "src/cluster/rpc",
  "src/cluster/rpc/codec",
  "src/cluster/rpc/options",
  "src/cluster/bus",
  "src/cluster/rpc/client",
  "src/cluster/rpc/server",
  "src/cluster/reach",
  "src/cluster/membership",
  "src/tracker",
  "src/tracker/server",
  "src/coordinator/control-hosts",
  "src/coordinator",
  "src/agent",
  "src/gateway",
  "src/sdk/client",
  "src/sdk/events",
  "src/sdk/testing",
  "services",
] as const;
type Folder = (typeof folderOrder)[number];

/** Folders that must not import another one, whatever their order is. */
const separations = [
  ["src/host", "src/cluster"],
  ["src/cluster", "src/host"],
  ["src/floating", "src/cluster"],
  ["src/cluster", "src/floating"],
  ["src/balanced", "src/floating"],
  ["src/balanced", "src/host/dataplane/floating"],
  ["src/host/dataplane/balanced", "src/host/dataplane/floating"],
] as const;

/** Folders without side effects: no clock, no randomness, no input or output. */
const pureFolders: readonly Folder[] = [
  "src/core/flow",
  "src/core/placement",
  "src/core/api",
  "src/core/reach",
  "src/core/clients",
  "src/core/node",
  "src/core/inventory",
  "src/core/serving",
  "src/core/remap",
  "src/core/evacuation",
  "src/core/failover",
  "src/core/maintenance",
  "src/core/status",
  "src/host/dataplane",
  "src/cluster/gossip",
];

/** Packages without side effects. */
const purePackages = ["hashring", "zod"];

/** Packages that src/core/api may load. */
const browserPackages = ["zod"];

/** Node modules that single files of pure folders may import, because they use only functions that parse text. */
const pureExceptions: Readonly<Record<string, readonly string[]>> = { "src/core/flow/address.ts": ["node:net"] };

const generated = "src/cluster/gen/";
const usersOfGenerated = ["src/cluster/rpc", "src/tracker/server"];

/** Clients and servers that generate and check traffic in the demo and the tests. They must not depend on baton. */
const trafficFolders = ["services/lab/traffic/", "test/system/socket-truth/truth/"];
const importPattern = /(?:^|\n)\s*(?:import|export)\s(?:[^;]*?\sfrom\s)?\s*"([^"]+)"|\bimport\(\s*"([^"]+)"\s*\)/g;

/** Expressions that use a clock, randomness or input and output without an import. */
const impurePattern =
  /\bnew Date\(\)|\bfetch\(|\b(?:Date\.now|Math\.random|performance\.now|process\.|setTimeout|setInterval)\b/g;

/** The lease is renewed in a thread of its own, which has its own timers and shares a clock with the main thread. */
const leaseThread = /^src\/coordinator\/election\/lease-(?:thread|worker|protocol)\.ts$/;

/** Several processes compare the times in these files, so those are the machine's. */
const sharedFiles = /^src\/floating\/(?:history\/history-file|planned\/drain-request|letting-go\/loss-log)\.ts$/;

/** Expressions that read the time or wait without a `Clock` that was passed in. */
const ownTimePatterns = [
  /\bAbortSignal\.timeout\b/g,
  /\bnew Date\b(?!\([^)])/g,
  /\b(?:Date\.now|performance\.now|process\.(?:hrtime|uptime)|set(?:Timeout|Interval|Immediate))\b/g,
  /\b(?:systemClock|sharedNowMs)\b/g,
  /(?<![.#])\b(?:sleep|waitFor)(?=[(,]| as | \})/g,
];
const timeModules = /^(?:node:)?(?:timers|perf_hooks)\b/;

/** Calls of helpers that use the system's clock unless they get another one, alone or in `Slices`. */
const defaultClockPattern = /(?<![.#])\b(?:retry|eachInSlices)\(/g;

interface Import {
  readonly specifier: string;
  readonly line: number;
  /** `import type` and `export type` load nothing at run time. */
  readonly isTypeOnly: boolean;
}

/** What only an edge may know. `world.ts` finds a node of any kind by its name. */
const edgePattern = /\b(?:world\.gateways|policy\.steer)\b/g;
const isOutsideEdges = (path: string): boolean => /^src\/core\/remap\/(?!edges\/|world\.ts$)/.test(path);

export function findViolations(files: readonly SourceFile[]): readonly Violation[] {
  const own = files.filter((file) => !file.path.startsWith(generated));
  const imports = new Map(own.map((file) => [file.path, importsOf(file)]));
  const faults = own.flatMap((file) => [
    ...(imports.get(file.path) ?? []).flatMap(({ specifier, line }) => {
      const message = importFault(file.path, specifier);
      return message === undefined ? [] : [{ path: file.path, line, message }];
    }),
    ...(isOutsideEdges(file.path) ? edgeNames(file) : []),
    ...(isPure(file.path) ? impureNames(file) : []),
    ...(takesClock(file.path) ? ownTime(file) : []),
  ]);
  return [...faults, ...importCycles(imports), ...browserFaults(imports)];
}

function importsOf(file: SourceFile): readonly Import[] {
  return [...file.text.matchAll(importPattern)].map((match) => {
    const specifier = match[1] ?? match[2] ?? "";
    const isTypeOnly = /^\s*(?:import|export) type /.test(match[0]);
    return { specifier, line: lineAt(file, match.index + match[0].indexOf(specifier)), isTypeOnly };
  });
}

function importFault(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return packageFault(from, specifier);
  const target = resolve(from, specifier);
  const traffic = trafficFolders.find((folder) => from.startsWith(folder));
  if (traffic !== undefined)
    return target.startsWith(traffic) ? undefined : `${specifier}: traffic generators must not import baton`;
  if (from.startsWith("test/")) return undefined;
  const separation = separations.find(([one, other]) => from.startsWith(`${one}/`) && target.startsWith(`${other}/`));
  if (separation !== undefined) return `${specifier}: ${separation.join(" must not depend on ")}`;
  if (target.startsWith(generated))
    return usersOfGenerated.some((folder) => from.startsWith(`${folder}/`))
      ? undefined
      : `${specifier}: only ${usersOfGenerated.join(" and ")} may import generated code`;
  if (target.startsWith("test/")) return `${specifier}: only tests may import tests`;
  const [fromFolder, targetFolder] = [folderOf(from), folderOf(target)];
  if (fromFolder === undefined) return `${specifier}: the folder of ${from} is missing in layers.ts`;
  if (targetFolder === undefined) return `${specifier}: the folder of ${target} is missing in layers.ts`;
  if (folderOrder.indexOf(targetFolder) > folderOrder.indexOf(fromFolder))
    return `${specifier}: ${fromFolder} must not depend on ${targetFolder}`;
  if (isPure(from) && !isPure(target)) return `${specifier}: ${fromFolder} is pure and may import only pure folders`;
  if (targetFolder === "services" && serviceOf(from) !== serviceOf(target) && !startsServices(from))
    return `${specifier}: a service must not import another; move what both need to src`;
  return undefined;
}

function packageFault(from: string, specifier: string): string | undefined {
  if (takesClock(from) && timeModules.test(specifier)) return ownTimeMessage(specifier);
  if (!isPure(from) || purePackages.includes(specifier)) return undefined;
  if (pureExceptions[from]?.includes(specifier) === true) return undefined;
  return `${specifier}: ${folderOf(from)} is pure and must not import modules with side effects`;
}

function impureNames(file: SourceFile): readonly Violation[] {
  return [...codeOf(file).matchAll(impurePattern)].map((match) =>
    violationAt(file, match, `${match[0]}: ${folderOf(file.path)} is pure: pass time and randomness as arguments`),
  );
}

function ownTime(file: SourceFile): readonly Violation[] {
  const code = codeOf(file);
  const direct = ownTimePatterns.flatMap((pattern) => [...code.matchAll(pattern)]);
  const byDefault = [...code.matchAll(defaultClockPattern)].filter(
    (match) => !/\bclock\s*[,:}]|\bslices\b/.test(argumentsAt(code, match.index + match[0].length)),
  );
  return [...direct, ...byDefault].map((match) => violationAt(file, match, ownTimeMessage(match[0])));
}

function ownTimeMessage(name: string): string {
  return `${name}: this folder must also run in simulated time: use the Clock that is passed in`;
}

/** The file's text, with spaces in place of comments and strings. */
function codeOf({ text }: SourceFile): string {
  return text.replace(/\/\*[\s\S]*?\*\/|\/\/[^\n]*|"(?:[^"\\\n]|\\.)*"/g, (part) => part.replace(/[^\n]/g, " "));
}

/** The text from `start`, which follows an opening parenthesis, up to the closing one. */
function argumentsAt(code: string, start: number): string {
  let end = start;
  for (let depth = 1; depth > 0 && end < code.length; end++) {
    if (code[end] === "(") depth++;
    if (code[end] === ")") depth--;
  }
  return code.slice(start, end);
}

function violationAt(file: SourceFile, { index }: RegExpExecArray, message: string): Violation {
  return { path: file.path, line: lineAt(file, index), message };
}

function edgeNames(file: SourceFile): readonly Violation[] {
  return [...file.text.matchAll(edgePattern)].map((match) => ({
    path: file.path,
    line: lineAt(file, match.index),
    message: `${match[0]}: ask the remap's edge instead (src/core/remap/edge.ts)`,
  }));
}

/** Reports modules of Node.js that src/core/api loads at run time, also through other files. */
function browserFaults(imports: ReadonlyMap<string, readonly Import[]>): readonly Violation[] {
  const loaded = new Set([...imports.keys()].filter((path) => folderOf(path) === "src/core/api"));
  const faults: Violation[] = [];
  for (const path of loaded)
    for (const { specifier, line, isTypeOnly } of imports.get(path) ?? []) {
      if (isTypeOnly) continue;
      if (specifier.startsWith(".")) loaded.add(resolve(path, specifier));
      else if (!browserPackages.includes(specifier))
        faults.push({
          path,
          line,
          message: `${specifier}: src/core/api loads this file, so a browser must be able to`,
        });
    }
  return faults;
}

/** Reports each import cycle once, including cycles of type-only imports. */
function importCycles(imports: ReadonlyMap<string, readonly Import[]>): readonly Violation[] {
  const finished = new Set<string>();
  const cycles: Violation[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    if (finished.has(path)) return;
    for (const { specifier, line } of imports.get(path) ?? []) {
      if (!specifier.startsWith(".")) continue;
      const target = resolve(path, specifier);
      const start = [...trail, path].indexOf(target);
      if (start >= 0) {
        const names = [...trail, path].slice(start).concat(target);
        cycles.push({ path, line, message: `import cycle: ${names.join(" -> ")}` });
      } else if (imports.has(target)) visit(target, [...trail, path]);
    }
    finished.add(path);
  };
  for (const path of imports.keys()) visit(path, []);
  return cycles;
}

/** The longest folder in {@link folderOrder} that contains the path. */
function folderOf(path: string): Folder | undefined {
  const holding = folderOrder.filter((folder) => path.startsWith(`${folder}/`));
  return holding.sort((one, other) => other.length - one.length)[0];
}

function serviceOf(path: string): string {
  return path.split("/").slice(0, 2).join("/");
}

/** The command line may import every service, because it starts them. */
function startsServices(from: string): boolean {
  return from.startsWith("services/cli/");
}

function takesClock(path: string): boolean {
  if (folderOf(path) === "src/balanced") return true;
  // The API's client sets the idle timeout of its sockets.
  if (folderOf(path) === "src/kubernetes") return path !== "src/kubernetes/api.ts";
  if (folderOf(path) === "src/floating") return !sharedFiles.test(path);
  return folderOf(path) === "src/coordinator" && !leaseThread.test(path);
}

function isPure(path: string): boolean {
  const folder = folderOf(path);
  return folder !== undefined && pureFolders.includes(folder);
}

function resolve(from: string, specifier: string): string {
  const parts = from.split("/").slice(0, -1);
  for (const part of specifier.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

function lineAt(file: SourceFile, index: number): number {
  return file.text.slice(0, index).split("\n").length;
}
