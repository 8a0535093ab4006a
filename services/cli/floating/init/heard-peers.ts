/** Finds the peers of addresses for which neither the operator nor keepalived's configuration names one. */
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { familyOf, isLinkScoped } from "../../../../src/core/flow/address.ts";
import { findMasters, listeningMsOf } from "../../../../src/floating/keepalived/masters.ts";
import { authenticationHeader, rawProtocols, runsVrrp } from "../../../../src/floating/keepalived/presence.ts";
import type { FloatingKernelReader } from "../../../../src/floating/kernel-reader.ts";
import { usesAuthenticationHeader } from "../../../../src/floating/movers/keepalived-obstacles.ts";
import type { Trouble } from "../../../../src/floating/peer-paths.ts";
import type { Shell } from "../../shell.ts";
import type { PeerFinder } from "../wanted.ts";

export function peerFinder({ terminal, clock, signal }: Shell, kernelReader: FloatingKernelReader): PeerFinder {
  return async (alone, keepalived) => {
    if (!runsVrrp()) return () => ({ peers: [] });
    const devices = kernelReader.devices();
    const own = devices.flatMap(({ addresses }) => addresses.map(({ address }) => address));
    const excluded = [...own, ...keepalived.addresses.map(({ address }) => address)];
    const devicesOfAlone = keepalived.instances.flatMap(({ name, device }) =>
      alone.some(({ instance }) => instance === name) ? [device] : [],
    );
    const backups = keepalived.instances.filter(
      ({ device, advertised }) => devicesOfAlone.includes(device) && !advertised.some((each) => own.includes(each)),
    );
    if (backups.length > 0)
      terminal.note(`Listening for keepalived's master, for up to ${formatDuration(listeningMsOf(backups))}.`);
    const search = { routes: kernelReader.routes, excluded, clock, signal };
    const masters = await findMasters(backups, keepalived.addresses, devices, search);
    return ({ address, instance }) => {
      const { device } = keepalived.instances.find(({ name }) => name === instance) ?? {};
      const near = masters.filter((one) => one.instance.device === device && one.family === familyOf(address));
      // If each host is the master of one instance, each hears only the other instance.
      const heard = own.includes(address) ? near : near.filter((one) => one.instance.name === instance);
      const peers = [...new Set(heard.flatMap((one) => one.address ?? []))];
      if (peers.length > 0) return { peers };
      const here = devices
        .flatMap(({ name, addresses }) => (name === device ? addresses : []))
        .map((each) => each.address)
        .find(
          (each) =>
            familyOf(each) === familyOf(address) &&
            !isLinkScoped(each) &&
            !keepalived.addresses.some((one) => one.address === each),
        );
      if (heard[0] === undefined && rawProtocols().includes(authenticationHeader)) return { peers, why: isUnreadable };
      if (heard[0] === undefined) return { peers, why: own.includes(address) ? isMaster : undefined };
      const found = `the master advertises from ${heard[0].source}, and baton has not found its own IPv${familyOf(address)} address`;
      const next = `run  baton floating init --peer ${here ?? "THIS-HOST"}  on the master, which prints the command for this host`;
      return { peers, why: { found, next } };
    };
  };
}

const isUnreadable: Trouble = {
  found: `${usesAuthenticationHeader.found}; it can't find the master by such advertisements either`,
  next: "use auth_type PASS on all hosts",
};

const isMaster: Trouble = {
  found: "this host is the master, and a backup sends nothing by which baton could find it",
  next: "run  baton floating init  on the backup first, which prints the command for this host",
};
