/** A holder without an agent, and a neighbour that sends it real claims. */
import { execFileSync } from "node:child_process";
import { describe, expect, it } from "vitest";
import { outrankedAddresses, removeKernelClaims, writeKernelClaims } from "../../../src/agent/claims/kernel-claims.ts";
import type { Question } from "../../../src/core/failover/claim.ts";
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { announcements, type Frame } from "../../../src/host/dataplane/packets/announcement.ts";
import { questionFrame } from "../../../src/host/dataplane/packets/neighbour-question.ts";
import { FrameSocket } from "../../../src/host/kernel/sockets/frame-socket.ts";
import { NeighbourSocket } from "../../../src/host/kernel/sockets/neighbour-socket.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { Namespace } from "./namespace.ts";

const peerLink = "02:00:00:00:00:02";
const peerIndex = 77;
const departed = 0xfedc_0001;
/** With these numbers, a comparison in the wrong byte order has another result. */
const rank = { generation: 257n, takeovers: 257 };
const newer = { generation: 512n, takeovers: 0 };

describe.each([
  ["10.0.1.100", "10.0.1.1", "10.0.1.2", "/24"],
  ["fd77::100", "fd77::1", "fd77::2", "/64 nodad"],
] as [IpAddress, IpAddress, IpAddress, string][])(
  "the kernel of the holder of %s",
  (address, own, hostAddress, suffix) => {
    it("gives way to a member's newer claim, and to no other (W12, W13)", async () => {
      using host = new Namespace("claims-host");
      using peer = new Namespace("claims-peer");
      peer.ip(`link add eth0 index ${peerIndex} address ${peerLink} up type veth peer name eth0 netns ${host.name}`);
      host.ip("link set eth0 address 02:00:00:00:00:01 up");
      for (const each of [own, address]) host.ip(`address add ${each}${suffix} dev eth0`);
      using frames = new FrameSocket();
      using answers = within(peer.name, () => new NeighbourSocket(peerIndex, familyOf(address)));
      // The socket opens at its first use.
      const send = (frame: Frame): unknown => within(peer.name, () => frames.send(frame, peerIndex));
      const write = (device = "eth0"): void =>
        expect(within(host.name, () => writeKernelClaims([{ address, rank, device }], [departed]))).toBeUndefined();
      /** The answer for the host's own address shows that the kernel has handled the question before it. */
      const isAnswered = async (claim?: Question["claim"]): Promise<boolean> => {
        const heard: IpAddress[] = [];
        answers.receive();
        send(questionFrame({ address, hostAddress, ...(claim && { claim }) }, peerLink));
        await expect
          .poll(
            () => {
              send(questionFrame({ address: own, hostAddress }, peerLink));
              heard.push(...answers.receive().map((one) => one.address));
              return heard;
            },
            { timeout: 20_000 },
          )
          .toContain(own);
        return heard.includes(address);
      };
      const answersTo = async (claim: Question["claim"]): Promise<boolean[]> => [
        await isAnswered(claim),
        await isAnswered(claim),
        await isAnswered(),
      ];
      await expect.poll(() => isAnswered(), { timeout: 20_000 }).toBe(true);

      write();
      for (const claim of [
        { holds: true, rank },
        { holds: true, rank: { generation: 2n, takeovers: 600 } },
        { holds: true, rank: { ...rank, takeovers: 2 } },
        { holds: false, rank: newer },
        { holds: true, rank: newer, claimant: departed },
      ])
        expect(await answersTo(claim)).toEqual([true, true, true]);
      write("another");
      expect(await answersTo({ holds: true, rank: newer })).toEqual([true, true, true]);

      for (const claim of [{ rank: newer }, { rank: { ...rank, takeovers: 512 }, claimant: 7 }]) {
        write();
        expect(await answersTo({ holds: true, ...claim })).toEqual([true, false, false]);
        expect(within(host.name, outrankedAddresses)).toEqual(new Set([address]));
      }
      // A saved firewall must load.
      const input = `flush ruleset\n${host.exec("nft", "list", "ruleset")}`;
      execFileSync("ip", ["netns", "exec", host.name, "sh", "-c", "cat | nft -f -"], { input });
      for (const frame of announcements(address, peerLink)) send(frame);
      expect(await isAnswered()).toBe(false);

      // Only a host whose agent runs gets answers.
      for (const frame of announcements(address, peerLink))
        send({ ...frame, destination: Uint8Array.of(2, 0, 0, 0, 0, 1) });
      expect(await answersTo({ holds: true, rank: newer })).toEqual([true, true, true]);
      within(host.name, removeKernelClaims);
      expect(host.exec("nft", "list", "ruleset")).toBe("");
    });
  },
);
