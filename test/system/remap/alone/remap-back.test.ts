/** An address that is remapped back and forth under load (SPEC D1, D2, R4). The chaos run repeats it more often. */
import { hasVariants } from "../../../support/variants.ts";
import { describeToAndFro } from "../../to-and-fro.ts";

describeToAndFro({ theme: "back", remaps: hasVariants ? 20 : 6 });
