/** `baton gateways`: lists gateways, and removes dead ones. */

import type { Command } from "commander";
import type { Host } from "../command.ts";
import { registerGroup } from "../members/node-group.ts";
import { gatewayJson, gatewayTable } from "../render/inventory.ts";

export function registerGateways(program: Command, host: Host): void {
  registerGroup(program, host, {
    name: "gateways",
    noun: "gateway",
    example: "gw1",
    refusal: "the gateway is connected",
    list: (coordinators) => coordinators.listGateways(),
    remove: (coordinators, name) => coordinators.removeGateway(name),
    json: gatewayJson,
    table: gatewayTable,
  });
}
