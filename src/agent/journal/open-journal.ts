import { encodeBase64 } from "../../base/base64.js";
import type { Log } from "../../base/log.js";
import type { Chronicle } from "../../observe/chronicle.js";
import type { Settings } from "../config/settings.js";
import type { AgentFiles } from "../disk/agent-files.js";
import { now } from "../net/driver.js";
import { HandlerJournal } from "./handler-journal.js";

export { answerAboutHandlers } from "../handlers/handler-topics.js";

export interface JournalSources {
  readonly log: Log;
  readonly settings: Settings;
  readonly files: AgentFiles;
  readonly chronicle: Chronicle;
}

/** The journal of an agent as its settings want it. Throws OperatorError. */
export function openJournal({ chronicle, files, log, settings }: JournalSources): HandlerJournal {
  const { encryptKey, handlerJournal, httpToken, rpcAuth } = settings;
  return new HandlerJournal({
    log,
    now,
    wallClock: () => Date.now(),
    path: handlerJournal === "" ? undefined : handlerJournal,
    // Keys come and go while the agent runs.
    secrets: () => [
      encryptKey,
      rpcAuth,
      httpToken,
      ...(files.keyring?.keys().map(encodeBase64) ?? []),
    ],
    note: (deed) => chronicle.note(deed),
  });
}
