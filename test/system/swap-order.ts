/** Preloaded into a coordinator (`node --import`): replaces some of its modules by versions with the wrong order. */
import { registerHooks } from "node:module";

interface Swap {
  readonly importer: string;
  readonly right: string;
  readonly swapped: string;
}

const at = (path: string) => new URL(path, import.meta.url).href;

const swaps: readonly Swap[] = [
  {
    importer: at("../../src/coordinator/state/cluster-state.ts"),
    right: at("../../src/core/remap/projection.ts"),
    swapped: at("swapped-projection.ts"),
  },
  {
    importer: at("../../src/core/remap/edges/gateways.ts"),
    right: at("../../src/core/remap/edges/gateway-orders.ts"),
    swapped: at("swapped-projection.ts"),
  },
  {
    importer: at("../../src/core/remap/before-flip.ts"),
    right: at("../../src/core/remap/checklist.ts"),
    swapped: at("swapped-checklist.ts"),
  },
];

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    const swap = swaps.find(({ importer, right }) => importer === context.parentURL && right === resolved.url);
    return swap === undefined ? resolved : { ...resolved, url: swap.swapped };
  },
});
