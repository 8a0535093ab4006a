/** Entry point of `baton`. It loads only what the command needs: the code of other commands would stay in a service's memory. */
import { plainStart, startService } from "./services.ts";

const overviewFlags = ["--help", "-h", "--version", "-V"];

const args = process.argv.slice(2);
const [first = ""] = args;
const start = plainStart(args);
if (start !== undefined)
  await startService(start.service, { configFile: start.configFile, printConfig: false, cleanup: false });
else if (args.length === 1 && overviewFlags.includes(first)) (await import("./overview.ts")).showOverview(first);
else if (first === "remap") await (await import("./run-remap.ts")).run(args);
else if (first === "__complete") await (await import("./completion/values.ts")).run(args.slice(1));
else await (await import("./run-command.ts")).run(args);
