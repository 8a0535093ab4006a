import { testPowerCuts } from "./confirmed-writes.ts";

testPowerCuts(1, "ext4");
