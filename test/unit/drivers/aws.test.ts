/** The driver for AWS, with a script in place of the tool `aws`. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { checkInstances } from "../../../services/cli/edges/instances.ts";
import { aws } from "../../../services/drivers/aws.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Location } from "../../../src/core/remap/edges/driver-contract.ts";

const [address, held, primary, secondary] = ["203.0.113.10", "10.0.1.22", "10.0.1.11", "10.0.1.21"] as [
  IpAddress,
  IpAddress,
  IpAddress,
  IpAddress,
];
const around = { env: {}, signal: new AbortController().signal };
const everybody = [{ CidrIp: "0.0.0.0/0" }];
const anything = { IpProtocol: "-1", IpRanges: everybody };
const https = { IpProtocol: "tcp", FromPort: 443, ToPort: 443, IpRanges: everybody };

function machine(id: string, publics: Record<string, string | undefined>, owner: object = {}): object {
  const PrivateIpAddresses = Object.entries(publics).map(([PrivateIpAddress, PublicIp]) => ({
    PrivateIpAddress,
    ...(PublicIp && { Association: { PublicIp, ...owner } }),
  }));
  const [PrivateIpAddress] = Object.keys(publics);
  return { NetworkInterfaceId: id, VpcId: "vpc-1", PrivateIpAddress, PrivateIpAddresses, Groups: [{ GroupId: "sg" }] };
}

const usual = machine("eni-a", { [primary]: "203.0.113.99", [secondary]: undefined });

/** Returns a function that reads the change which the driver has requested. Without `group`, reading it is denied. */
function account(NetworkInterfaces: readonly object[], group?: object): () => string | undefined {
  const folder = mkdtempSync(join(tmpdir(), "baton-aws-"));
  const answers = {
    "describe-addresses": { Addresses: [{ AllocationId: "eipalloc-1", PrivateIpAddress: held }] },
    "describe-network-interfaces": { NetworkInterfaces },
    ...(group && { "describe-security-groups": { SecurityGroups: [{ GroupId: "sg", ...group }] } }),
  };
  for (const [call, answer] of Object.entries(answers)) writeFileSync(join(folder, call), JSON.stringify(answer));
  const script = `#!/bin/sh
    cd ${folder}
    case $2 in
      describe-*) cat "$2" || { echo "An error occurred (UnauthorizedOperation) when calling the Describe" >&2; exit 254; } ;;
      *) echo "$*" >changed ;;
    esac`;
  writeFileSync(join(folder, "aws"), script, { mode: 0o755 });
  vi.stubEnv("PATH", `${folder}:${process.env["PATH"]}`);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const changed = join(folder, "changed");
  return () => (existsSync(changed) ? readFileSync(changed, "utf8") : undefined);
}

const locate = async () => (await aws.locate({ address, survey: [primary, held] }, around)) as Location;

describe("a move of an Elastic IP (X13)", () => {
  it.each([
    [usual, `the secondary address ${secondary} has none`],
    [machine("eni-a", { [primary]: "203.0.113.99" }), "assign a a secondary private address"],
  ])("never replaces another public address, and names the remedy", async (target, remedy) => {
    const changed = account([target]);
    const refused = expect.stringMatching(`${primary} of a has the public address 203.0.113.99.*${remedy}`);
    await expect(aws.move({ address, instance: "a", private: primary }, around)).rejects.toMatchObject({
      answer: { refused },
    });
    expect(changed()).toBeUndefined();
  });

  const allowing = { ...around, env: { BATON_AWS_REPLACE_AUTO_ASSIGNED_IP: "true" } };
  const toPrimary = { address, instance: "a", private: primary };

  it("replaces an automatically assigned address only with the setting that the refusal names", async () => {
    const changed = account([machine("eni-a", { [primary]: "203.0.113.99" }, { IpOwnerId: "amazon" })]);
    await expect(aws.move(toPrimary, around)).rejects.toThrow("add BATON_AWS_REPLACE_AUTO_ASSIGNED_IP=true");
    expect(changed()).toBeUndefined();
    const location = (await aws.locate({ address, survey: [primary] }, allowing)) as Location;
    expect(checkInstances(address, location, [])).toMatchObject([
      { ok: true, found: expect.stringContaining("will lose its public address 203.0.113.99") },
    ]);
    expect(await aws.move(toPrimary, allowing)).toEqual({ accepted: true });
  });

  it.each([{ IpOwnerId: "123456789012" }, { IpOwnerId: "amazon", AllocationId: "eipalloc-2" }, {}])(
    "keeps an address with %j despite that setting",
    async (owner) => {
      const changed = account([machine("eni-a", { [primary]: "203.0.113.99" }, owner)]);
      await expect(aws.move(toPrimary, allowing)).rejects.toThrow(/would lose it(?!.*BATON_AWS)/);
      expect(changed()).toBeUndefined();
    },
  );

  it.each([undefined, address])("goes to a private address that has %s", async (present) => {
    const changed = account([machine("eni-a", { [primary]: "203.0.113.99", [secondary]: present })]);
    expect(await aws.move({ address, instance: "a", private: secondary }, around)).toEqual({ accepted: true });
    expect(changed()).toContain(`associate-address --allocation-id eipalloc-1 --private-ip-address ${secondary}`);
  });
});

describe("the answer about private addresses", () => {
  it.each([
    ["a port is open to everybody", [https], [anything], [[443, 443]]],
    ["everything is open", [anything], [anything], [[0, 65_535]]],
    ["a port is open to one network", [{ ...https, IpRanges: [{ CidrIp: "10.0.0.0/8" }] }], [anything], []],
    ["only UDP is open", [{ ...https, IpProtocol: "udp" }], [anything], []],
    ["replies may not go to every port", [https], [https], []],
  ])("has the untracked ports if %s", async (_case, IpPermissions, IpPermissionsEgress, untracked) => {
    account([usual], { IpPermissions, IpPermissionsEgress });
    expect((await locate()).survey?.[0]).toEqual({
      private: primary,
      machine: "eni-a",
      public: "203.0.113.99",
      untracked,
    });
  });

  it("needs no permission for security groups", async () => {
    account([usual]);
    expect(await locate()).toMatchObject({ at: [held] });
    expect((await locate()).survey?.[1]).toEqual({ private: secondary, machine: "eni-a" });
  });

  it("lets baton edges test say what each instance lacks", async () => {
    account([usual, machine("eni-b", { [held]: address })], {
      IpPermissions: [https],
      IpPermissionsEgress: [anything],
    });
    const location = await locate();
    const check = (...others: IpAddress[][]) =>
      checkInstances(
        address,
        location,
        [[held], ...others].map((privateAddresses, index) => ({ name: `vm-${index}`, privateAddresses })),
      ).slice(1);
    const unlisted = expect.stringContaining(`the secondary address ${secondary} has none`);
    expect(check([primary])).toMatchObject([{ ok: false, found: unlisted }]);
    expect(check([primary, secondary], ["10.0.1.99" as IpAddress])).toMatchObject([
      { ok: true, found: `at ${secondary}; its firewall does not track TCP 443` },
      { ok: true, warning: true, found: expect.stringContaining("the provider knows no host with 10.0.1.99") },
    ]);
  });
});
