/**
 * Changes sysctls of this namespace, and saves them in the file of the first argument. The second one is the action:
 *
 * - `apply JSON`: applies these settings and is killed at once, as in a crash
 * - `apply-bad JSON`: applies settings of which one can't be set, and prints the errno
 * - `restore`: restores the original values, and prints the message about a damaged file
 */
import { KernelError } from "../../../src/host/kernel/kernel-error.ts";
import { SavedSysctls, type Sysctl } from "../../../src/host/kernel/sysctl.ts";

const [file = "", action, settings = "[]"] = process.argv.slice(2);
let damaged: string | undefined;
const saved = new SavedSysctls(file, (message) => {
  damaged = message;
});
const wanted = JSON.parse(settings) as Sysctl[];

switch (action) {
  case "apply":
    saved.apply(wanted);
    console.log("{}");
    process.kill(process.pid, "SIGKILL");
    break;
  case "apply-bad":
    try {
      saved.apply(wanted);
    } catch (error) {
      console.log(JSON.stringify({ errno: error instanceof KernelError ? error.errno : String(error) }));
    }
    break;
  case "restore":
    saved.restore();
    console.log(JSON.stringify({ damaged }));
    break;
  default:
    throw new Error(`unknown action ${action}`);
}
