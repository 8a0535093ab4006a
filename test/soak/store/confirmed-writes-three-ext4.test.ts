import { testPowerCuts } from "./confirmed-writes.ts";

testPowerCuts(3, "ext4");
