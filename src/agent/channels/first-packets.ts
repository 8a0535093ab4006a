/** Sends a container's first packet to a destination again, so that it takes the channel (dataplane/agent/own-opens.ts). */
import { logGroups } from "../../host/dataplane/nft/names.ts";
import { withChecksum } from "../../host/dataplane/packets/packet.ts";
import { NflogSubscription } from "../../host/kernel/nftables/nflog.ts";
import type { LoggedPacket } from "../../host/kernel/nftables/nflog-source.ts";
import type { RawIpSocket } from "../../host/kernel/sockets/raw-socket.ts";

const wholePacketBytes = 65_535;

/** A packet that can't be sent counts as lost. The container's next one needs no help. */
export function resendFirstPackets(raw: RawIpSocket, fail: (error: Error) => void): Promise<NflogSubscription> {
  const handle = (packets: readonly LoggedPacket[]): void => {
    for (const { payload } of packets) {
      const whole = withChecksum(payload);
      if (whole !== undefined) raw.send(whole.packet, whole.destination);
    }
  };
  return NflogSubscription.open({ groups: [logGroups.resend], snapBytes: wholePacketBytes, handle, fail });
}
