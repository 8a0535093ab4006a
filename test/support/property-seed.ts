/**
 * Property tests use the same values in every run, so that a rare counterexample can't fail an unrelated change. With
 * PROPERTY_SEED=random, as in `npm run soak`, they draw new ones, and a failure names their seed.
 */
import * as fc from "fast-check";

const seed = process.env["PROPERTY_SEED"] ?? "1";
if (seed !== "random") fc.configureGlobal({ ...fc.readConfigureGlobal(), seed: Number(seed) });
