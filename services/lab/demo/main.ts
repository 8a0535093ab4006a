/** Entry point of the demo from a checkout; `baton demo` calls the same program. */
import { runDemo } from "./program.ts";

process.exitCode = await runDemo(process.argv.slice(2));
