/** The releases before the last one. */
import { describe } from "vitest";
import { upgradeAndBack } from "../../system/operations/upgrade.ts";

describe("an upgrade from version 0.1.0, and back", () => upgradeAndBack("f805c73"));
describe("an upgrade from version 0.2.0, and back", () => upgradeAndBack("dc4d7ca"));
