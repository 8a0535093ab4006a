/** The documented commands of the tarball. test/soak/packages/formats.test.ts runs them. */
import { run } from "./step.ts";

export const packages = {
  installTarball: run("tar -xf baton-0.8.0-linux-amd64.tar.gz && baton-0.8.0/install"),
  removeTarball: run("/usr/lib/baton/uninstall"),
};
