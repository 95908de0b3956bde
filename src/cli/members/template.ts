import type { LiquidError } from "liquidjs";
import { formatAddress, formatIp } from "../../base/address.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { shellQuoted } from "../../base/shell-words.js";
import { readTextFile } from "../../files/read-text.js";
import type { RpcMember } from "../../rpc/api.js";
import { escapeControls, jsonEscape, toObject } from "../output.js";

/** Bounds of one rendering: characters of the template, milliseconds, and pieces of output. */
const limits = { parseLimit: 1_000_000, renderLimit: 5_000, memoryLimit: 50_000_000 };

/**
 * Renders a template of LiquidJS: `given` is its text, where `\n` and `\t` mean what they do in most languages, or
 * `@FILE`. It knows `members`, of each name, address (`ip:port`), ip, port, status and tags. What it prints
 * is escaped as in the text form, unless it went through `json`, `shell` (one word for a shell) or `raw`.
 * It reads no other files. Throws {@link OperatorError} if it is wrong.
 */
export async function renderMembers(
  members: readonly RpcMember[],
  given: string | undefined,
): Promise<string> {
  if (given === undefined)
    throw new OperatorError("-format template needs -template TEXT or @FILE");
  const [name, text] = given.startsWith("@")
    ? [given.slice(1), readTemplate(given.slice(1))]
    : ["-template", given.replace(/\\n/g, "\n").replace(/\\t/g, "\t")];
  const { Liquid } = await import("liquidjs");
  const engine = new Liquid({
    strictVariables: true,
    strictFilters: true,
    lenientIf: true,
    ownPropertyOnly: true,
    // Instead of those in the file system.
    templates: {},
    outputEscape: (value) => escapeControls(printed(value)),
    ...limits,
  });
  engine.registerFilter("json", {
    raw: true,
    handler: (value: unknown) =>
      JSON.stringify(value)?.replace(/[\u007f-\u009f\u2028\u2029]/g, jsonEscape),
  });
  engine.registerFilter("shell", {
    raw: true,
    handler: (value: unknown) => shellQuoted(printed(value)),
  });
  try {
    const output = String(engine.renderSync(engine.parse(text), { members: members.map(modelOf) }));
    return output === "" || output.endsWith("\n") ? output : `${output}\n`;
  } catch (thrown) {
    throw new OperatorError(`${name}, ${faultIn(thrown)}`, { cause: thrown });
  }
}

function modelOf({ name, addr, port, status, tags }: RpcMember): object {
  const address = formatAddress({ ip: addr, port });
  return { name, address, ip: formatIp(addr), port, status, tags: toObject(tags) };
}

function printed(value: unknown): string {
  if (typeof value === "string") return value;
  return value === undefined || value === null ? "" : (JSON.stringify(value) ?? "");
}

function readTemplate(path: string): string {
  try {
    return readTextFile(path);
  } catch (thrown) {
    throw new OperatorError(`-template=@${path}: cannot be read: ${reasonOf(thrown)}`, {
      cause: thrown,
    });
  }
}

/** The line and what is wrong, without Liquid's excerpt of the lines around it. */
function faultIn(thrown: unknown): string {
  if (!(thrown instanceof Error) || !("token" in thrown)) return escapeControls(reasonOf(thrown));
  const { token, originalError, message } = thrown as LiquidError;
  const [line] = token.getPosition();
  const words = (originalError?.message ?? message).replace(/, (file:.*, )?line:.*$/s, "");
  return `line ${line}: ${escapeControls(words)}`;
}
