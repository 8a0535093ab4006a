/** The npm package as users get it: packed, and unpacked into an empty project. Its dependencies come from this checkout. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";
import { exampleCommands } from "../walkthrough/quotes.ts";

const run = promisify(execFile);

/** Every build replaces the folder dist, so tests lock this file while they build. */
export const buildLock: string = join(repositoryRoot, "packaging/tsconfig.json");

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export class PackedPackage implements Disposable {
  /** Files of the package, relative to its root. */
  readonly files: readonly string[];
  readonly #project: string;

  private constructor(project: string, files: readonly string[]) {
    this.#project = project;
    this.files = files;
  }

  /** `only`: the project has these packages and baton's dependencies. By default it finds all packages of the checkout. */
  static async create(only?: readonly string[]): Promise<PackedPackage> {
    const cache = only === undefined ? join(repositoryRoot, "node_modules/.cache") : tmpdir();
    mkdirSync(cache, { recursive: true });
    const project = mkdtempSync(join(cache, "project-"));
    await run("flock", [buildLock, "npm", "pack", "--silent", "--pack-destination", project], { cwd: repositoryRoot });
    const [archive = ""] = readdirSync(project);
    const target = join(project, "node_modules/baton");
    mkdirSync(target, { recursive: true });
    await run("tar", ["-xzf", join(project, archive), "-C", target, "--strip-components=1"]);
    writeFileSync(join(project, "package.json"), JSON.stringify({ type: "module" }));
    const { dependencies } = JSON.parse(readFileSync(join(target, "package.json"), "utf8"));
    for (const name of only === undefined ? [] : [...only, ...Object.keys(dependencies)]) {
      const link = join(project, "node_modules", name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(repositoryRoot, "node_modules", name), link);
    }
    const files = readdirSync(target, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name).slice(target.length + 1));
    return new PackedPackage(project, files);
  }

  /** The command line of the package. */
  get baton(): string {
    return join(this.#project, "node_modules/baton/bin/baton");
  }

  /** The project's directory. */
  get directory(): string {
    return this.#project;
  }

  /** Copies the package's examples into the project, as their README says. */
  async copyExamples(): Promise<void> {
    await run("sh", ["-ec", exampleCommands(".", "cp -r")], { cwd: this.#project });
  }

  /** Saves a program of the documents in the project, and returns its path. */
  copyProgram(name: string, path = "docs/programs/clients.md"): string {
    const page = readFileSync(join(repositoryRoot, path), "utf8");
    const [, text] = page.split(`\n\`\`\`${name.slice(-2)} ${name}\n`);
    const [program] = text?.split("\n```\n") ?? [];
    if (program === undefined) throw new Error(`${path} has no program ${name}`);
    writeFileSync(join(this.#project, name), program);
    return join(this.#project, name);
  }

  /** Compiles files of the project as a project with strict types would. The JavaScript is then beside each. */
  async compile(...files: readonly string[]): Promise<void> {
    const compilerOptions = {
      strict: true,
      module: "nodenext",
      target: "es2022",
      types: ["node"],
      skipLibCheck: false,
    };
    writeFileSync(join(this.#project, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
    const { code, stdout } = await this.run(join(repositoryRoot, "node_modules/.bin/tsc"), ["-p", "."]);
    if (code !== 0) throw new Error(`the programs do not compile:\n${stdout}`);
  }

  async run(file: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Outcome> {
    return await new Promise((resolve) => {
      const options = { cwd: this.#project, env: { ...process.env, ...env } };
      execFile(file, [...args], options, (error, stdout, stderr) =>
        resolve({ code: typeof error?.code === "number" ? error.code : error === null ? 0 : 1, stdout, stderr }),
      );
    });
  }

  [Symbol.dispose](): void {
    rmSync(this.#project, { recursive: true, force: true });
  }
}
