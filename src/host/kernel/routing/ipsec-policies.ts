/** Finds out whether IPsec may encrypt or refuse packets that this host forwards (linux/xfrm.h). */
import { KernelError } from "../kernel-error.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";

const getPolicy = 21;
/** Of `dir` in struct xfrm_userpolicy_info. */
const directionOffset = 160;
/** XFRM_POLICY_OUT and _FWD. Policies of single sockets have higher numbers. */
const forwardDirections: readonly (number | undefined)[] = [1, 2];

/** @throws KernelError */
export function hasIpsecPolicies(): boolean {
  try {
    using socket = new NetlinkSocket(netlinkFamily.xfrm);
    const policies = socket.dump(getPolicy, new Uint8Array(), "list the IPsec policies");
    return policies.some(({ payload }) => forwardDirections.includes(payload[directionOffset]));
  } catch (error) {
    // The kernel has no IPsec.
    if (error instanceof KernelError && error.errno === "EPROTONOSUPPORT") return false;
    throw error;
  }
}
