/** The troubles from which a cluster must recover. Each runs at every role. */
import { fullDisk } from "./kinds/full-disk.ts";
import type { Trouble } from "./trouble.ts";

export const troubles: readonly Trouble[] = [fullDisk];
