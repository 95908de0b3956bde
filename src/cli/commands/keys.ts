import { sortedByKey } from "../../base/compare-strings.js";
import { asOperatorError, OperatorError } from "../../base/errors.js";
import type { KeyOperation } from "../../base/key-report.js";
import { rejectedKeyReport } from "../../rpc/api.js";
import { UsageError } from "../argv.js";
import type { Command, ParsedArgs } from "../command.js";
import { escapeControls, escapeField, formatColumns } from "../output.js";
import { defineClientFlags, withAgent } from "../rpc-options.js";

/** Progress, success and failure messages for each keyring operation. */
const operationMessages = {
  install: {
    begins: "Installing key on all members...",
    succeeds: "Successfully installed key!",
    fails: "Error installing key",
  },
  use: {
    begins: "Changing primary key on all members...",
    succeeds: "Successfully changed primary key!",
    fails: "Error changing primary key",
  },
  remove: {
    begins: "Removing key on all members...",
    succeeds: "Successfully removed key!",
    fails: "Error removing key",
  },
  list: {
    begins: "Asking all members for installed keys...",
    succeeds: "Keys gathered, listing cluster keys...",
    fails: "Failed to gather member keys",
  },
};

export const keysCommand: Command = {
  name: "keys",
  usage: "[options]",
  description:
    "Changes the encryption keys on all members, or lists them. To replace a key, install the new one, use it, then remove the old one; each step can be repeated. If a member reports a failure, or does not answer, the exit code is 1.",
  options: defineClientFlags({
    "-install KEY":
      "Add a key, in base64, to the keyring of every member. It is understood from then on, but not used yet.",
    "-use KEY": "Encrypt with this key, which every member must have.",
    "-remove KEY": "Take a key out of the keyring of every member. It may not be the one in use.",
    "-list": "Show each key, and how many members have it.",
  }),
  run: async (args, terminal) => {
    const operation = parseKeyOperation(args);
    const { begins, fails, succeeds } = operationMessages[operation];
    const key = operation === "list" ? "" : args.string(operation);
    return await withAgent(args, terminal, async (agent) => {
      terminal.out(`==> ${begins}\n`);
      const { error, keys, messages, numNodes } = await agent
        .keys(operation, key)
        .catch((cause: unknown) => rejectedKeyReport(asOperatorError(cause).message));
      if (error !== undefined) {
        terminal.out(formatFailures(messages));
        throw new OperatorError(`${fails}: ${error}`);
      }
      terminal.out(`==> ${succeeds}\n`);
      const rows = sortedByKey(keys).map(([encodedKey, count]) => [
        encodedKey,
        `[${count}/${numNodes}]`,
      ]);
      if (operation === "list") terminal.out(`\n${formatColumns(rows)}\n`);
      return 0;
    });
  },
};

/**
 * Returns the operation selected by the flags. Throws `UsageError` if there is none and
 * `OperatorError` if there are several.
 */
function parseKeyOperation(args: ParsedArgs): KeyOperation {
  const changes = (["install", "use", "remove"] as const).filter((flag) => args.string(flag));
  const operations = args.isEnabled("list") ? ["list" as const, ...changes] : changes;
  const [name] = operations;
  if (operations.length > 1) {
    throw new OperatorError("Only one of -install, -use, -remove, or -list allowed");
  }
  if (name === undefined) throw new UsageError("", "-install -use -remove -list");
  return name;
}

function formatFailures(messages: ReadonlyMap<string, string>): string {
  const rows = sortedByKey(messages).map(([node, message]) => [
    "failed:",
    escapeField(node),
    escapeControls(message),
  ]);
  return rows.length === 0 ? "\n" : `${formatColumns(rows)}\n\n`;
}
