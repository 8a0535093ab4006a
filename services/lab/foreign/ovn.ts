/**
 * OVN as OpenStack sets it up: port security, a stateful security group, a router with a floating IP, and a virtual port for
 * the address that baton moves. One hypervisor runs in the fabric's namespace, with Open vSwitch's datapath in user space.
 */
import { writeFileSync } from "node:fs";
import { clientNumber, fabricPrefixes, firstPublicAddresses, gatewayPublicNumber, lanNumbers } from "../addresses.ts";
import { tryCommand } from "../command.ts";
import type { OpenLab } from "../directory.ts";
import { type Cable, hostsOf, type LabPlan } from "../plan.ts";
import type { ProgramKind } from "../program-kind.ts";

export const ovn: ProgramKind = {
  configure: (lab, { name, host }) => writeFileSync(lab.directory.config(name), script(lab, lab.directory.data(host))),
  command: ({ plan, directory }, { name }) => [
    "ip",
    "netns",
    "exec",
    plan.fabricNamespace,
    "sh",
    directory.config(name),
  ],
  async readiness({ namespace }) {
    const { code } = await tryCommand("ip", ["netns", "exec", namespace, "ping", "-c1", "-W1", "10.77.0.1"]);
    return code === 0 ? { kind: "ready" } : { kind: "not-ready", reasons: ["OVN's router does not answer"] };
  },
};

function script({ plan }: OpenLab, folder: string): string {
  const inside = plan.hosts.flatMap(({ cables }) => cables.filter(({ network }) => network === "fabric"));
  const daemon = (command: string): string => `${command} -vconsole:off --log-file --pidfile &`;
  const database = (name: string, schema: string): string[] => [
    `ovsdb-tool create ${name}.db /usr/share/${schema}.ovsschema`,
    `ovsdb-server -vconsole:off --remote=punix:${folder}/${name}.sock ${name}.db &`,
    `until [ -S ${name}.sock ]; do sleep 0.05; done`,
  ];
  return [
    "set -e",
    `cd ${folder}`,
    "rm -f ./*.db ./*.sock ./*.pid",
    ...["OVS", "OVN"].flatMap((program) =>
      ["RUN", "LOG", "DB", "SYSCONF"].map((kind) => `export ${program}_${kind}DIR=${folder}`),
    ),
    // The datapath in user space completes no checksums.
    ...plan.hosts.flatMap(({ namespace, cables }) =>
      cables.map(({ device }) => `ip netns exec ${namespace} ethtool -K ${device} tx off >/dev/null`),
    ),
    ...database("ovnnb_db", "ovn/ovn-nb"),
    ...database("ovnsb_db", "ovn/ovn-sb"),
    ...database("db", "openvswitch/vswitch"),
    "ovn-nbctl init; ovn-sbctl init",
    `ovs-vsctl --no-wait init -- set open . ${hypervisor(folder)
      .map((setting) => `external_ids:${setting}`)
      .join(" ")}`,
    daemon("ovn-northd"),
    daemon("ovs-vswitchd --disable-system"),
    ...inside.map(({ port }) => `ip link set ${port} nomaster`),
    "ip link add uplink type veth peer name downlink; ip link set uplink up; ip link set downlink master br-clients up",
    `ovs-vsctl -- ${switches(inside).join(" -- ")}`,
    // The kernel's datapath, which OpenStack uses, does not check the TCP windows of established connections either.
    "ovs-appctl dpctl/ct-disable-tcp-seq-chk netdev@ovs-netdev",
    `ovn-nbctl -- ${network(plan, inside).join(" -- ")}`,
    `ovn-nbctl pg-add instances ${hostsOf(plan, "instance")
      .map(({ name }) => `f-${name}`)
      .join(" ")}`,
    `ovn-nbctl -- ${securityGroup.map((rule) => `acl-add instances ${rule}`).join(" -- ")}`,
    daemon("ovn-controller"),
    "wait",
    "",
  ].join("\n");
}

function hypervisor(folder: string): readonly string[] {
  return [
    "system-id=hypervisor",
    `ovn-remote=unix:${folder}/ovnsb_db.sock`,
    "ovn-encap-type=geneve",
    "ovn-encap-ip=127.0.0.1",
    "ovn-bridge-datapath-type=netdev",
    "ovn-bridge-mappings=public:br-ex",
  ];
}

function switches(inside: readonly Cable[]): readonly string[] {
  return [
    "add-br br-int -- set bridge br-int datapath_type=netdev fail_mode=secure",
    "add-br br-ex -- set bridge br-ex datapath_type=netdev -- add-port br-ex uplink",
    ...inside.map(({ port }) => `add-port br-int ${port} -- set interface ${port} external_ids:iface-id=${port}`),
  ];
}

function network(plan: LabPlan, inside: readonly Cable[]): readonly string[] {
  const virtual = lanNumbers[0].ipv4;
  const outer = gatewayPublicNumber(0).ipv4;
  const parents = hostsOf(plan, "instance").map(({ name }) => `f-${name}`);
  return [
    "ls-add inside -- ls-add outside -- lr-add router",
    "lrp-add router router-inside 02:ba:00:00:00:01 10.77.0.1/24",
    `lrp-add router router-outside 02:ba:00:00:00:02 ${outer}/24 -- lrp-set-gateway-chassis router-outside hypervisor`,
    ...["inside", "outside"].map(
      (side) =>
        `lsp-add ${side} ${side}-router -- lsp-set-type ${side}-router router -- lsp-set-addresses ${side}-router router -- lsp-set-options ${side}-router router-port=router-${side}`,
    ),
    "lsp-add outside uplink -- lsp-set-type uplink localnet -- lsp-set-addresses uplink unknown",
    "lsp-set-options uplink network_name=public",
    ...inside.map(({ port, linkAddress, numbers }) => {
      const own = `${linkAddress} ${numbers.map(({ ipv4 }) => ipv4).join(" ")}`;
      const allowed = parents.includes(port) ? `${own} ${virtual}` : own;
      return `lsp-add inside ${port} -- lsp-set-addresses ${port} '${own}' -- lsp-set-port-security ${port} '${allowed}'`;
    }),
    `lsp-add inside virtual -- lsp-set-addresses virtual '02:ba:00:00:00:03 ${virtual}' -- lsp-set-type virtual virtual`,
    `lsp-set-options virtual virtual-ip=${virtual} virtual-parents=${parents.join(",")}`,
    `lr-route-add router 0.0.0.0/0 ${clientNumber(0).ipv4}`,
    `lr-nat-add router snat ${outer} ${fabricPrefixes[0]}`,
    `lr-nat-add router dnat_and_snat ${firstPublicAddresses[0].ipv4} ${virtual}`,
  ];
}

const securityGroup = [
  "from-lport 1001 'inport == @instances && ip' drop",
  "to-lport 1001 'outport == @instances && ip' drop",
  "from-lport 1002 'inport == @instances && ip4' allow-related",
  `to-lport 1002 'outport == @instances && ip4.src == ${fabricPrefixes[0]}' allow-related`,
  "to-lport 1002 'outport == @instances && ip4 && (7000 <= tcp.dst <= 8080 || 7000 <= udp.dst <= 8080)' allow-related",
];
