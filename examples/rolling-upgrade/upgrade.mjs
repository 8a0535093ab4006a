// Drains, upgrades and resumes one host after the other, and stops at the first failure. README.md says how to run it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { BatonClient } from "baton/client";

const [command, ...instances] = process.argv.slice(2);
if (!command || instances.length === 0) throw new Error("name the command that upgrades a host, and then the hosts");

/** @param {import("baton/client").HostReport} report */
function print({ moves, notices }) {
  for (const { address, target } of moves) console.log(`  ${address} has moved to ${target}`);
  for (const notice of notices) console.log(`  ${notice}`);
}

/** @type {(client: BatonClient, instance: string, command: string) => Promise<void>} */
async function upgrade(client, instance, command) {
  console.log(`${instance}: draining`);
  // Some connections never end by themselves. After 30 minutes, baton resets those that are left, within 30 s.
  print(await client.drainHost({ instance, deadlineMs: 30 * 60_000, onDeadline: "cut", cutOverMs: 30_000 }));

  console.log(`${instance}: upgrading`);
  const child = spawn(command, { shell: true, stdio: "inherit", env: { ...process.env, INSTANCE: instance } });
  const [code, signal] = await once(child, "exit");
  if (code !== 0) throw new Error(`the command has ended with ${signal ?? `exit code ${code}`}`);

  console.log(`${instance}: resuming`);
  // The call waits up to five minutes until the host's servers accept connections again.
  print(await client.resumeHost({ instance }));
  console.log(`${instance}: in service`);
}

const client = new BatonClient();
for (const [index, instance] of instances.entries()) {
  try {
    await upgrade(client, instance, command);
  } catch (error) {
    console.error(`${instance}: ${error instanceof Error ? error.message : error}`);
    // The program does not resume the host, because its upgrade may be half done.
    console.error(`${instance} may still be drained. These hosts are left: ${instances.slice(index).join(" ")}`);
    process.exitCode = 1;
    break;
  }
}
client.close();
