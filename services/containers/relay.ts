/** `baton-relay` in the image: opens the connections of forwarded ports for `baton/testing`, until its standard input ends. */
import { relayGreeting, serveRelay } from "../../src/sdk/testing/forwarding/relay.ts";

process.stdout.write(relayGreeting);
serveRelay(process.stdin, process.stdout);
