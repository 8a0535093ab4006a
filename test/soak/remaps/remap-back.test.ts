/** Remaps an address back and forth so often that anything a remap leaves behind would add up (SPEC D1, D2, R4). */
import { describeToAndFro } from "../../system/to-and-fro.ts";

describeToAndFro({ theme: "often", remaps: 60 });
