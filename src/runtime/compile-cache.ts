/** Node.js's cache of compiled code, which bin/baton turns on. */
import module from "node:module";

/** Node.js writes the cache only when a process exits, so a service that is always killed would always start slowly. */
export function saveCompiledCode(): void {
  module.flushCompileCache();
}
