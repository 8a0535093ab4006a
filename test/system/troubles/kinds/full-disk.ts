/** Another program fills the host's disk, and the operator deletes its file. */
import type { Trouble } from "../trouble.ts";

export const fullDisk: Trouble = {
  name: "full disk",
  roleInCi: "control host",
  begin: ({ site, host }) => site.machine(host).disk.fill(),
  cause: ({ host }) => new RegExp(`${host}.*no space left`),
  end: ({ site, host }) => site.machine(host).disk.free(),
};
