/** Answers `baton rehearse` at port 7000 under the given name. */
import { answerRehearsals } from "../../../src/host/rehearsal/responder.ts";

await answerRehearsals(process.argv[2] ?? "", 7000);
