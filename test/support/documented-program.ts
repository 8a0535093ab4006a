/** Runs a program of the manual as it stands there. */
import { type ChildProcess, spawn } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../check/files.ts";

export class DocumentedProgram implements Disposable {
  readonly #directory: string;
  readonly #child: ChildProcess;
  readonly ended: Promise<number | null>;
  output = "";

  /** The directory is below node_modules, so that packages are found from there. */
  constructor(path: string, name: string, args: readonly string[], env: NodeJS.ProcessEnv) {
    const page = readFileSync(join(repositoryRoot, path), "utf8");
    const [, text] = page.split(`\n\`\`\`js ${name}\n`);
    const [program] = text?.split("\n```\n") ?? [];
    if (program === undefined) throw new Error(`${path} has no program ${name}`);
    const cache = join(repositoryRoot, "node_modules/.cache");
    mkdirSync(cache, { recursive: true });
    this.#directory = mkdtempSync(join(cache, "documented-"));
    const installed = join(this.#directory, "node_modules/baton");
    mkdirSync(installed, { recursive: true });
    for (const part of ["package.json", "proto"])
      cpSync(join(repositoryRoot, part), join(installed, part), { recursive: true });
    const file = join(this.#directory, name);
    writeFileSync(file, program);
    this.#child = spawn(process.execPath, [file, ...args], { cwd: this.#directory, env: { ...process.env, ...env } });
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream?.setEncoding("utf8").on("data", (chunk: string) => {
        this.output += chunk;
      });
    this.ended = new Promise((resolve) => this.#child.once("close", resolve));
  }

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
