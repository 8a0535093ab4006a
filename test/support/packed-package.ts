/**
 * The npm package as users get it: packed, and unpacked into an empty project. Its dependencies come from this checkout,
 * because the project is below node_modules.
 */
import { execFile } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../check/files.ts";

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

  static async create(): Promise<PackedPackage> {
    const cache = join(repositoryRoot, "node_modules/.cache");
    mkdirSync(cache, { recursive: true });
    const project = mkdtempSync(join(cache, "project-"));
    await run("flock", [buildLock, "npm", "pack", "--silent", "--pack-destination", project], { cwd: repositoryRoot });
    const [archive = ""] = readdirSync(project);
    const target = join(project, "node_modules/baton");
    mkdirSync(target, { recursive: true });
    await run("tar", ["-xzf", join(project, archive), "-C", target, "--strip-components=1"]);
    writeFileSync(join(project, "package.json"), JSON.stringify({ type: "module" }));
    const files = readdirSync(target, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name).slice(target.length + 1));
    return new PackedPackage(project, files);
  }

  /** The command line of the package. */
  get baton(): string {
    return join(this.#project, "node_modules/baton/bin/baton");
  }

  /** Copies an example of the package into the project, and returns its path. */
  copyExample(name: string): string {
    const copy = join(this.#project, name);
    copyFileSync(join(this.#project, "node_modules/baton/docs/examples", name), copy);
    return copy;
  }

  /** Compiles a program of the documents as a project with strict types would. Returns its path as JavaScript. */
  async compile(name: string, path = "docs/clients.md"): Promise<string> {
    const page = readFileSync(join(repositoryRoot, path), "utf8");
    const [, text] = page.split(`\n\`\`\`ts ${name}\n`);
    const [program] = text?.split("\n```\n") ?? [];
    if (program === undefined) throw new Error(`${path} has no program ${name}`);
    writeFileSync(join(this.#project, name), program);
    const compilerOptions = {
      strict: true,
      module: "nodenext",
      target: "es2022",
      types: ["node"],
      skipLibCheck: false,
    };
    writeFileSync(join(this.#project, "tsconfig.json"), JSON.stringify({ compilerOptions, files: [name] }));
    const { code, stdout } = await this.run(join(repositoryRoot, "node_modules/.bin/tsc"), ["-p", "."]);
    if (code !== 0) throw new Error(`${name} does not compile:\n${stdout}`);
    return join(this.#project, name.replace(/\.ts$/, ".js"));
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
