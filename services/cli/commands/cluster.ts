/** `baton cluster`: cluster members, and the placement of flow shards. */
import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { ShardView } from "../../../src/core/api/views.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { bucketsMax } from "../../../src/core/flow/layout.ts";
import { sleep } from "../../../src/runtime/retry.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, addressArgument, type Host, integerArgument } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { bucketTable, memberJson, memberTable, shardJson, shardTable } from "../render/cluster.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface MoveOptions extends CommonOptions {
  readonly to?: string;
  readonly unpin?: true;
  readonly wait?: true;
}

interface BucketOptions extends CommonOptions {
  readonly wait?: true;
}

const waitPollMs = 250;

const shardMax = 65_535;

export function registerCluster(program: Command, host: Host): void {
  const { shell } = host;
  const { terminal } = shell;
  const group = addGroup(program, {
    usage: "cluster",
    summary: catalogue.cluster.summary,
    examples: [
      { command: "baton cluster", what: "list the members" },
      { command: "baton cluster shards", what: "list the shards and the trackers that hold them" },
    ],
  });

  addCommand(
    group,
    {
      usage: "members",
      summary: "list the members with their state, load and shards, and why the last shard moved",
      examples: [{ command: "baton cluster members --json", what: "print the list as JSON" }],
    },
    { isDefault: true },
  ).action(
    action(host, (options: CommonOptions) =>
      withCoordinators(shell, options, async (coordinators) => {
        const members = await coordinators.listMembers();
        if (options.json) terminal.json(members.map(memberJson));
        else terminal.lines(memberTable(members, shell.clock.nowMs()));
        return exitCodes.done;
      }),
    ),
  );

  addCommand(group, {
    usage: "begin-anew",
    summary: "resume updates to agents and gateways after the cluster has lost data",
    details:
      "If the cluster has lost data, an agent or gateway may have a configuration that the coordinators don't know. " +
      'The coordinators then send it no updates, and call it "held back". ' +
      "This command makes them send updates again.\n\n" +
      "Check first that `baton addresses` is correct. " +
      "Afterwards, agents and gateways forward packets only for the addresses in that list and for the stored remaps.",
    examples: [{ command: "baton cluster begin-anew", what: "accept the stored addresses and remaps" }],
  }).action(
    action(host, (options: CommonOptions) =>
      withCoordinators(shell, options, async (coordinators) => {
        const nodes = await coordinators.beginAnew();
        if (options.json) terminal.json({ nodes: [...nodes] });
        else terminal.lines([[`${nodes.join(", ")}: no longer held back`]]);
        return exitCodes.done;
      }),
    ),
  );

  addShards(group, host);
  addChanges(group, host);
}

function addShards(group: Command, host: Host): void {
  const { shell } = host;
  addCommand(group, {
    usage: "shards",
    summary: "list the shards with their primary, standby and lag",
    details:
      "The table of connections is divided into shards. " +
      "A shard's primary is the tracker that answers look-ups, and its standby is a tracker with a second copy. " +
      "The lag says how far a copy is behind the agents' reports.",
    examples: [{ command: "baton cluster shards", what: "list all shards" }],
  }).action(
    action(host, (options: CommonOptions) =>
      withCoordinators(shell, options, async (coordinators) => {
        const view = await coordinators.shards();
        if (options.json) shell.terminal.json(view.shards.map((shard) => shardJson(shard, view.addresses)));
        else shell.terminal.lines([...shardTable(view.shards), ...bucketTable(view.addresses)]);
        return exitCodes.done;
      }),
    ),
  );
}

function addChanges(group: Command, host: Host): void {
  const { shell } = host;
  addCommand(group, {
    usage: "move",
    summary: "move a shard to another member and pin it there",
    details:
      "The shard stays at that member until you move it again or unpin it. The previous primary answers until the new " +
      "one has the data.",
    examples: [
      { command: "baton cluster move 7 --to tracker2", what: "make tracker2 the primary of shard 7" },
      { command: "baton cluster move 7 --to tracker2 --wait", what: "also wait until tracker2 serves the shard" },
      { command: "baton cluster move 7 --unpin", what: "let coordinators move the shard again" },
    ],
  })
    .argument("<shard>", "number of the shard", integerArgument(shardMax))
    .option("--to <member>", "member that becomes the primary")
    .option("--unpin", "do not move the shard, but let coordinators move it again")
    .option("--wait", "wait until the primary serves the shard")
    .action(action(host, (shard: number, options: MoveOptions) => move(shell, shard, options)));

  addCommand(group, {
    usage: "buckets",
    summary: "set the number of shards that hold the flows of an address",
    details: "Use several shards for an address that has too many flows for one tracker.",
    examples: [
      { command: "baton cluster buckets 203.0.113.10 4", what: "spread the flows over four shards" },
      {
        command: "baton cluster buckets 203.0.113.10 1 --wait",
        what: "use one shard, and wait until all flows have moved",
      },
    ],
  })
    .argument("<address>", "public address", addressArgument)
    .argument(
      "<count>",
      `number of buckets from 1 to ${bucketsMax}, each in a different shard`,
      integerArgument(bucketsMax),
    )
    .option("--wait", "wait until all flows have moved")
    .action(
      action(host, (address: IpAddress, count: number, options: BucketOptions) =>
        setBuckets(shell, address, count, options),
      ),
    );
}

async function setBuckets(shell: Shell, address: IpAddress, count: number, options: BucketOptions): Promise<ExitCode> {
  return await withCoordinators(shell, options, async (coordinators) => {
    const { epoch, layout } = await coordinators.setBuckets(address, count);
    const { buckets, generation } = layout;
    if (options.wait) await untilSettled(coordinators, address, generation, shell.signal);
    if (options.json) shell.terminal.json({ address, buckets, generation, epoch: Number(epoch) });
    else {
      const what = buckets === 1 ? "one bucket" : `${buckets} buckets`;
      shell.terminal.lines([[`${address} has ${what} from epoch ${epoch} on`]]);
    }
    return exitCodes.done;
  });
}

/** Waits until the flows have moved to the layout of this generation, or until a later change has replaced it. */
async function untilSettled(
  coordinators: BatonClient,
  address: IpAddress,
  generation: number,
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    const { addresses } = await coordinators.shards();
    const { layout } = addresses.find((it) => it.address === address) ?? {};
    if (layout?.before === undefined || layout.generation !== generation) return;
    await sleep(waitPollMs, signal);
  }
}

async function move(shell: Shell, shard: number, options: MoveOptions): Promise<ExitCode> {
  const { to, unpin = false, wait = false } = options;
  if ((to === undefined) !== unpin)
    throw new CommandFailed(exitCodes.wrongUsage, "expected either --to MEMBER or --unpin");
  return await withCoordinators(shell, options, async (coordinators) => {
    const epoch = to === undefined ? await coordinators.unpinShard(shard) : await coordinators.moveShard(shard, to);
    const view = wait ? await untilServed(coordinators, shard, shell.signal) : undefined;
    const what = to === undefined ? "is not pinned" : `has primary ${to}`;
    if (options.json)
      shell.terminal.json({
        shard,
        ...(to !== undefined && { primary: to }),
        epoch: Number(epoch),
        ...(view && { state: view.state }),
      });
    else shell.terminal.lines([[`Shard ${shard} ${what} from epoch ${epoch} on`]]);
    return exitCodes.done;
  });
}

/** Waits until the primary serves the shard. Another move may have changed the primary in the meantime. */
async function untilServed(coordinators: BatonClient, shard: number, signal: AbortSignal): Promise<ShardView> {
  for (;;) {
    const view = (await coordinators.listShards()).find((it) => it.shard === shard);
    if (view?.state === "serving") return view;
    await sleep(waitPollMs, signal);
  }
}
