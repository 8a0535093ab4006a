/** For `node --require`: a process or thread that begins with one of the programs runs its compiled code instead. */
import { registerHooks } from "node:module";
import { compiledPath, programs } from "./programs.ts";

const root = new URL("../../../", import.meta.url);

// Some tests start older versions of Node.js, which have no such hooks.
const hooks = registerHooks?.({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context);
    // A hook slows down every later import, and only the first one can be a program.
    hooks.deregister();
    const program = programs.find((path) => new URL(path, root).href === resolved.url);
    return program === undefined ? resolved : next(new URL(compiledPath(program), root).href, context);
  },
});
