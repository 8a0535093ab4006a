/** conntrackd with the configuration and the notify script that its package gives for a primary and a backup. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Place, Texts } from "../../comparison/trait.ts";

const examples = "/usr/share/doc/conntrackd/examples/sync";

/** Throws if the example has changed, because conntrackd would then use the machine's own files. */
function adapt(example: string, replacements: Readonly<Record<string, string>>): string {
  const path = join(examples, example);
  return Object.entries(replacements).reduce(
    (text, [old, own]) => {
      if (!text.includes(old)) throw new Error(`${path} does not contain "${old}"`);
      return text.replaceAll(old, own);
    },
    readFileSync(path, "utf8"),
  );
}

/** Only paths, addresses and the device differ from the examples. The inner network carries the copies. */
export function conntrackdFiles({ file, at, host }: Place): Readonly<Record<string, string>> {
  const lock = { "/var/lock/conntrack.lock": file("run/conntrack.lock") };
  return {
    "conntrackd.conf": adapt("ftfw/conntrackd.conf", {
      ...lock,
      "/var/run/conntrackd.ctl": file("run/conntrackd.ctl"),
      "LogFile on": `LogFile ${file("conntrackd.log")}`,
      "Interface eth2": "Interface eth1",
      "192.168.100.100": at("inner", host),
      "192.168.0.100": at("outer", "floating"),
      "192.168.1.100": at("inner", "floating"),
      "192.168.0.1": at("outer", host),
    }),
    "primary-backup.sh": adapt("primary-backup.sh", {
      ...lock,
      "/etc/conntrackd/conntrackd.conf": file("conntrackd.conf"),
      "logger ": "echo ",
    }),
  };
}

export const conntrackdTexts: Texts = {
  boot: ({ file }) => `conntrackd -d -C ${file("conntrackd.conf")}`,
  notify: ({
    file,
  }) => `case $3 in MASTER) state=primary ;; BACKUP) state=backup ;; FAULT) state=fault ;; *) exit ;; esac
sh ${file("primary-backup.sh")} $state`,
};
