/** Entry point of `baton`. It loads only what the command needs: the code of other commands would stay in a service's memory. */
import "../../src/runtime/standard-library.ts";
import { plainStart, startService } from "./services.ts";

const args = process.argv.slice(2);
const start = plainStart(args);
if (start === undefined) await (await import("./run-process.ts")).runProcess(args);
else await startService(start.service, { configFile: start.configFile, printConfig: false, cleanup: false });
