/** Reads how a host's connection table and its agent are doing. */

/** Runs a shell script in the host's network, and returns its output. */
export type Shell = (script: string) => Promise<string>;

export async function readTable(shell: Shell): Promise<{ entries: number; entriesMax: number; drops: number }> {
  const files = "/proc/sys/net/netfilter/nf_conntrack_count /proc/sys/net/netfilter/nf_conntrack_max";
  const [entries, entriesMax, head = "", ...processors] = (await shell(`cat ${files} /proc/net/stat/nf_conntrack`))
    .trim()
    .split("\n");
  const column = head.split(/\s+/).indexOf("drop");
  const drops = processors.reduce((sum, line) => sum + Number.parseInt(line.split(/\s+/)[column] ?? "", 16), 0);
  return { entries: Number(entries), entriesMax: Number(entriesMax), drops };
}

export async function agentMetric(shell: Shell, name: string): Promise<number> {
  const page = await shell("curl --silent --noproxy '*' http://127.0.0.1:9464/metrics");
  return Number(new RegExp(`^baton_agent_${name} (\\S+)$`, "m").exec(page)?.[1]);
}
