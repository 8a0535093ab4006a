/** Opens a URL in the person's browser. */
import { spawn } from "node:child_process";

/** Starts the program in `BROWSER`, or the desktop's default one, and does not wait for it. */
export function openBrowser(url: string, env: NodeJS.ProcessEnv, onFailure: () => void): void {
  const program = env["BROWSER"] || (process.platform === "darwin" ? "open" : "xdg-open");
  spawn(program, [url], { stdio: "ignore", detached: true, env })
    .once("error", onFailure)
    .once("exit", (code) => code !== 0 && onFailure())
    .unref();
}
