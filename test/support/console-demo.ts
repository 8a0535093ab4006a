/** Runs `baton demo --console` as a person would, but without starting a browser. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { waitFor } from "../../src/runtime/retry.ts";
import { repositoryRoot } from "../check/files.ts";

export interface ConsoleDemo extends AsyncDisposable {
  readonly url: string;
  /** What it has printed so far. */
  output(): string;
}

const startTimeoutMs = 240_000;

export async function startConsoleDemo(): Promise<ConsoleDemo> {
  const env = { ...process.env, BROWSER: "true", NO_COLOR: "1" };
  const demo = spawn(join(repositoryRoot, "bin/baton"), ["demo", "--console"], {
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = new AbortController();
  demo.once("exit", (code) => ended.abort(new Error(`the demo has ended with exit code ${code}`)));
  let output = "";
  demo.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  const stop = async (): Promise<void> => {
    if (demo.kill("SIGINT")) await once(demo, "exit");
  };
  const terms = { signal: ended.signal, timeoutMs: startTimeoutMs, what: "the console's URL" };
  const url = await waitFor(() => /(http:\S+)\n/.exec(output)?.[1], terms).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  return { url, output: () => output, [Symbol.asyncDispose]: stop };
}
