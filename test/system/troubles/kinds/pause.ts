/** All of baton's services on a host hang, while its kernel and its server continue. */
import type { Row, Trouble } from "../trouble.ts";
import { absenceOf } from "./absence.ts";

const sending =
  (signal: NodeJS.Signals) =>
  async ({ site, host }: Row): Promise<void> =>
    site.cluster.signal(host, signal);

export const pause: Trouble = {
  name: "pause",
  silencesHost: true,
  begin: sending("SIGSTOP"),
  cause: absenceOf,
  end: sending("SIGCONT"),
};
