/** Writes the part of keepalived's configuration that every pair in the tests has. */

export interface VrrpInstance {
  /** The lines of `virtual_ipaddress`. */
  readonly addresses: readonly string[];
  readonly priority?: number;
  readonly device?: string;
  readonly advertSeconds?: number;
  /** The name of a `vrrp_script`. */
  readonly check?: string;
  /** Further lines, which may override the earlier ones. */
  readonly more?: string;
}

export function vrrpInstance({
  addresses,
  priority = 100,
  device = "eth0",
  advertSeconds = 1,
  check,
  more = "",
}: VrrpInstance): string {
  return `vrrp_instance pair {
  interface ${device}
  virtual_router_id 51
  priority ${priority}
  advert_int ${advertSeconds}
  ${more}
  virtual_ipaddress {
    ${addresses.join("\n    ")}
  }
${check === undefined ? "" : `  track_script {\n    ${check}\n  }\n`}}`;
}
