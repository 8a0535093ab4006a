/** Adds rules, each in a transaction of its own, while another process sends signals. Prints what the kernel has then. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";

const transactions = 500;

process.on("SIGCHLD", () => undefined);
const sender = spawn("sh", ["-c", `echo; while kill -CHLD ${process.pid}; do :; done`]);
await once(sender.stdout, "data");
using nftables = new Nftables();
const outcomes = Array.from({ length: transactions }, () =>
  nftables.run("add table inet baton\nadd chain inet baton c\nadd rule inet baton c accept"),
);
sender.kill();
await once(sender, "exit");
const listing = nftables.list("list chain inet baton c");
const rules = listing.ok ? listing.objects.filter((object) => "rule" in object).length : listing.message;
console.log(JSON.stringify({ transactions, accepted: outcomes.filter(({ ok }) => ok).length, rules }));
