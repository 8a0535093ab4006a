/** FRR's daemons with a directory of their own. */
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";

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
    return [daemon, [`/usr/lib/frr/${daemon}`, ...files, "-P", "0", "--log", "stdout"]];
  });
}
