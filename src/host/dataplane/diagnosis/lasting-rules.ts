/** Shell commands that add iptables rules for forwarded packets now, and after each reboot. They can be repeated. */

type Family = "ip" | "ip6";

export const dockerChain = "DOCKER-USER";

export function keptByUfw(family: Family, rules: readonly string[]): string {
  const six = family === "ip6" ? "6" : "";
  const chain = `ufw${six}-before-forward`;
  const file = `/etc/ufw/before${six}.rules`;
  const commands = rules.flatMap((rule) => {
    const isSaved = `grep -qF -e '-I ${chain} ${rule}' ${file}`;
    const save = `sed -i --follow-symlinks '/^:${chain} /a -I ${chain} ${rule}' ${file}`;
    return [`(${isSaved} || ${save})`, isSaved, `(${insertion(family, chain, rule)})`];
  });
  return commands.join(" && ");
}

/** Docker saves no rules, so its unit adds them. A failure there does not stop Docker. */
export function keptByDocker(family: Family, rules: readonly string[], position: "first" | "last"): string {
  const directory = "/etc/systemd/system/docker.service.d";
  const insertions = rules.map((rule) =>
    position === "first" ? insertion(family, dockerChain, rule) : insertion(family, "FORWARD", rule, "-A"),
  );
  const lines = ["[Service]", ...insertions.map((command) => `ExecStartPost=-/bin/sh -c "${command}"`)];
  return [
    "systemctl cat docker.service >/dev/null",
    `mkdir -p ${directory}`,
    `printf '%s\\n' ${lines.map((line) => `'${line}'`).join(" ")} >${directory}/baton-${family}.conf`,
    "systemctl daemon-reload",
    ...insertions.map((command) => `(${command})`),
  ].join(" && ");
}

function insertion(family: Family, chain: string, rule: string, verb = "-I"): string {
  return `${family}tables -C ${chain} ${rule} 2>/dev/null || ${family}tables ${verb} ${chain} ${rule}`;
}
