// The keyring and the tags are loaded at start-up, and afterwards change only through commands, which
// also write their files. A reload therefore compares contents instead of applying them. Whatever the
// agent has written itself is equal to what it uses.
import { bytesEqual } from "../../base/cluster/address.ts";
import { catchOperatorError, OperatorError } from "../../base/errors.ts";
import { formatTruncatedList } from "../../base/text/format-text.ts";
import { getPathKind } from "../../system/paths.ts";
import type { Keyring } from "../../wire/keyring.ts";
import type { AgentConfig } from "../config/config.ts";
import { formatConfigSource } from "../config/merge.ts";
import type { Settings } from "../config/settings.ts";
import { readTagsFile } from "./agent-files.ts";
import { loadKeyring } from "./keyring-file.ts";

/** What the running agent uses. */
export interface RunningState {
  readonly settings: Settings;
  readonly keyring: Keyring | undefined;
  readonly tags: {
    /** Returns the names of the tags that would change if the agent started with `stored`. */
    listDifferences(stored: ReadonlyMap<string, string>): readonly string[];
  };
}

const maxListedTags = 8;

/**
 * Returns a warning for each source of keys or tags from which a restart would load something else
 * than the agent uses. A changed setting is left out, because it is reported as needing a restart.
 */
export function findUnappliedFiles(requested: AgentConfig, running: RunningState): string[] {
  const { keyringFile, tagsFile } = running.settings;
  const isUnchanged = (field: "encryptKey" | "keyringFile" | "tagsFile"): boolean =>
    running.settings[field] !== "" && running.settings[field] === requested.settings[field];
  return [
    isUnchanged("keyringFile") ? checkFile(keyringFile, () => compareKeyring(running)) : undefined,
    isUnchanged("encryptKey") ? compareEncryptKey(requested, running) : undefined,
    isUnchanged("tagsFile") ? checkFile(tagsFile, () => compareTags(running)) : undefined,
  ].flatMap((problem) => (problem === undefined ? [] : `Warning: ${problem}`));
}

function checkFile(path: string, compare: () => string | undefined): string | undefined {
  // What a pipe will supply at the next start is unknown.
  if (getPathKind(path) === "other") return undefined;
  const result = catchOperatorError(compare);
  if (result instanceof OperatorError)
    return `${path}: the agent cannot restart until this file is corrected: ${result.message}`;
  return result && `${path}: ${result}`;
}

function compareKeyring({ keyring, settings }: RunningState): string | undefined {
  const stored = loadKeyring(settings);
  if (keyring === undefined || stored === undefined || hasSameKeys(keyring, stored))
    return undefined;
  return 'the keys in this file differ from those in use, and a reload does not apply them. Rotate the key with "gossipd keys", which overwrites the file, or restart every agent with the same keys. A member that restarts without the cluster\'s key cannot rejoin.';
}

/** The order of the secondary keys has no effect. */
function hasSameKeys(a: Keyring, b: Keyring): boolean {
  return (
    bytesEqual(a.primary, b.primary) &&
    a.keys().length === b.keys().length &&
    a.keys().every((key) => b.keys().some((other) => bytesEqual(key, other)))
  );
}

function compareEncryptKey(
  { origins }: AgentConfig,
  { keyring, settings }: RunningState,
): string | undefined {
  const configured = loadKeyring(settings);
  if (keyring === undefined || configured === undefined) return undefined;
  if (bytesEqual(keyring.primary, configured.primary)) return undefined;
  return `encrypt_key (${formatConfigSource(origins.encryptKey)}) is not the key in use, which "gossipd keys" has changed. Set it to the new key, or the agent cannot rejoin after a restart.`;
}

function compareTags({ settings, tags }: RunningState): string | undefined {
  const names = tags.listDifferences(readTagsFile(settings.tagsFile) ?? new Map());
  if (names.length === 0) return undefined;
  return `the tags in this file differ from those in use (${formatTruncatedList(names, maxListedTags)}), and a reload does not apply them. Restart the agent, or set them with "gossipd tags", which overwrites the file.`;
}
