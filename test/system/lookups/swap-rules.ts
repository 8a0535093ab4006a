/** Preloaded into an agent (`node --import`): replaces the holder's rules by those of swapped-holder-rules.ts. */
import { registerHooks } from "node:module";

const at = (path: string) => new URL(path, import.meta.url).href;
const importer = at("../../../src/host/dataplane/agent/group-chains.ts");
const right = at("../../../src/host/dataplane/agent/holder-rules.ts");
const swapped = at("swapped-holder-rules.ts");

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    return importer === context.parentURL && right === resolved.url ? { ...resolved, url: swapped } : resolved;
  },
});
