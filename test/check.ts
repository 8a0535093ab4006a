/**
 * `npm run check`: types, style, layers, the wire contract, the exported types, and whether generated code is up to
 * date. The exit code is 1 if a step fails. To run a single step: `npm run check -- layers`.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { breakingChanges } from "./check/breaking.ts";
import { exportFaults } from "./check/exports/baseline.ts";
import { repositoryRoot, sourceFiles } from "./check/files.ts";
import { reportInvariants } from "./check/invariants.ts";
import { findViolations } from "./check/layers.ts";

interface Step {
  readonly name: string;
  readonly about: string;
  /** Returns the errors, or an empty text if there are none. */
  readonly run: () => string;
}

/** Longer source files are reported, but don't fail the check. */
const fileLinesMax = 400;

const steps: readonly Step[] = [
  { name: "types", about: "tsc, all strict flags", run: checkTypes },
  { name: "style", about: "biome: format and lint", run: () => tool("biome", ["check", "--error-on-warnings", "."]) },
  { name: "layers", about: "which folders import which", run: checkLayers },
  { name: "proto", about: "buf lint", run: () => tool("buf", ["lint"]) },
  { name: "breaking", about: "proto/ is compatible with the last promised version", run: checkBreaking },
  { name: "exports", about: "the libraries' types are compatible with the last promised ones", run: checkExports },
  { name: "generated", about: "src/cluster/gen and the descriptors match proto/", run: checkGenerated },
  {
    name: "invariants",
    about: "CI tests each invariant, and docs/internals/invariants.md is current",
    run: checkInvariants,
  },
];

function tool(name: string, args: readonly string[]): string {
  const path = join(repositoryRoot, "node_modules/.bin", name);
  const env = { ...process.env, PATH: `${join(repositoryRoot, "node_modules/.bin")}:${process.env["PATH"]}` };
  const result = spawnSync(path, [...args], { cwd: repositoryRoot, env, encoding: "utf8" });
  if (result.error !== undefined) return `${name}: ${result.error.message}; run  sh bin/setup test`;
  return result.status === 0 ? "" : `${result.stdout}${result.stderr}`.trim() || `${name}: exit code ${result.status}`;
}

/** The console's page has a project of its own, so that no other code can use a browser's names. */
function checkTypes(): string {
  const faults = [".", "services/console/page"].map((project) => tool("tsc", ["-p", project, "--noEmit"]));
  return faults.join("\n").trim();
}

function checkLayers(): string {
  const violations = findViolations(sourceFiles(repositoryRoot, ["src", "services", "test"]));
  return violations.map(({ path, line, message }) => `${path}:${line}: ${message}`).join("\n");
}

function checkBreaking(): string {
  const broken = breakingChanges(repositoryRoot);
  return broken === "" ? "" : `${broken}\nsee "The wire contract" in CONTRIBUTING.md`;
}

function checkExports(): string {
  const faults = exportFaults();
  return faults.length === 0 ? "" : `${faults.join("\n")}\nsee "The exported types" in CONTRIBUTING.md`;
}

function checkGenerated(): string {
  const directory = mkdtempSync(join(tmpdir(), "baton-generated-"));
  try {
    const descriptors = join(directory, "descriptors.binpb");
    const failed =
      tool("buf", ["generate", "--include-imports", "--output", directory]) ||
      tool("buf", ["build", "--as-file-descriptor-set", "--exclude-source-info", "-o", descriptors]);
    if (failed !== "") return failed;
    if (!readFileSync(descriptors).equals(readFileSync(join(repositoryRoot, "proto/descriptors.binpb"))))
      return "proto/descriptors.binpb does not match proto/: run  npm run generate";
    const pathOf = (path: string): string => path.slice("src/cluster/gen/".length);
    const wanted = new Map(sourceFiles(directory, ["src/cluster/gen"]).map(({ path, text }) => [pathOf(path), text]));
    const present = new Map(
      sourceFiles(repositoryRoot, ["src/cluster/gen"]).map(({ path, text }) => [pathOf(path), text]),
    );
    const differing = [...new Set([...wanted.keys(), ...present.keys()])].filter(
      (path) => wanted.get(path) !== present.get(path),
    );
    return differing.map((path) => `src/cluster/gen/${path} does not match proto/: run  npm run generate`).join("\n");
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function checkInvariants(): string {
  const read = (path: string): string => readFileSync(join(repositoryRoot, path), "utf8");
  const { page, unknown, gaps } = reportInvariants(read("SPEC.md"), sourceFiles(repositoryRoot, ["test"]));
  const faults = [...unknown.map((citation) => `${citation} is not in SPEC.md`), ...gaps];
  if (page !== read("docs/internals/invariants.md"))
    faults.push("docs/internals/invariants.md is out of date: run  npm run invariants");
  return faults.join("\n");
}

function nameLongFiles(): void {
  for (const { path, text } of sourceFiles(repositoryRoot, ["src", "services"])) {
    const lines = text.split("\n").length - 1;
    if (lines > fileLinesMax && !path.startsWith("src/cluster/gen/"))
      process.stdout.write(`note: ${path} has ${lines} lines\n`);
  }
}

function main(only: readonly string[]): void {
  const unknown = only.filter((name) => !steps.some((step) => step.name === name));
  if (unknown.length > 0) {
    process.stderr.write(
      `check: unknown step ${unknown.join(", ")}; the steps are ${steps.map(({ name }) => name).join(", ")}\n`,
    );
    process.exitCode = 2;
    return;
  }
  const chosen = steps.filter((step) => only.length === 0 || only.includes(step.name));
  const results = chosen.map((step) => {
    const startMs = performance.now();
    const fault = step.run();
    if (fault !== "") process.stdout.write(`${fault}\n\n`);
    return { step, fault, seconds: ((performance.now() - startMs) / 1000).toFixed(1) };
  });
  nameLongFiles();
  for (const { step, fault, seconds } of results) {
    const outcome = fault === "" ? "ok" : "FAILED";
    process.stdout.write(`  ${step.name.padEnd(10)} ${outcome.padEnd(7)} ${seconds.padStart(5)} s  ${step.about}\n`);
  }
  const failed = results.filter(({ fault }) => fault !== "").length;
  process.stdout.write(`check: ${results.length - failed} passed, ${failed} failed\n`);
  process.exitCode = failed === 0 ? 0 : 1;
}

main(process.argv.slice(2));
