/** The setting `markMask` of an agent. */
import { z } from "zod";
import { defaultMarkMask, markLayout } from "./mark.ts";

export const markMaskField = z
  .int()
  .refine((mask) => markLayout(mask) !== undefined, { error: "a mask of 12 contiguous bits, like 0x0fff0000" })
  .default(defaultMarkMask);
