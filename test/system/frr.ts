/** FRR's daemons with a directory of their own. */
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";

/** A killed daemon leaves files in /var/tmp. So it gets an empty one, and keeps its directory even if that is below it. */
const ownVarTmp = 'cd "$0" && mount -t tmpfs frr /var/tmp && mkdir -p "$0" && mount -c --bind . "$0" && exec "$@"';

/** Writes the files, and returns each daemon's name and command. */
export function frrCommands(directory: string, bgpd: string): (readonly [daemon: string, command: string[]])[] {
  mkdirSync(directory);
  // The daemons run as the user frr.
  chmodSync(dirname(directory), 0o755);
  chmodSync(directory, 0o777);
  return Object.entries({ zebra: "", bgpd }).map(([daemon, configuration]) => {
    const base = `${directory}/${daemon}`;
    writeFileSync(`${base}.conf`, configuration);
    const files = ["-f", `${base}.conf`, "-i", `${base}.pid`, "-z", `${directory}/zserv`, "--vty_socket", directory];
    const isolated = ["unshare", "--mount", "sh", "-c", ownVarTmp, directory];
    return [daemon, [...isolated, `/usr/lib/frr/${daemon}`, ...files, "-P", "0", "--log", "stdout"]];
  });
}
