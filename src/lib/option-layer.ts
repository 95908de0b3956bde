import { type Option, options, type Settings, type Values } from "../agent/config/settings.js";
import { OperatorError } from "../base/errors.js";
import { isObject } from "../base/json-object.js";
import { suggest } from "../base/suggest.js";
import type { AgentOptions } from "./agent-options.js";
import { isTextRecord, isTexts } from "./arguments.js";

/** Settings that belong to a process of its own, beside those of `run`. */
const ofProcesses: ReadonlySet<keyof Settings> = new Set([
  ...(["configPaths", "role", "msgpackTimeFormat", "enableSyslog", "syslogFacility"] as const),
  ...(["leaveOnTerminate", "skipLeaveOnInterrupt"] as const),
]);

const renamed: Partial<Record<keyof Settings, string>> = { nodeName: "name", startJoin: "join" };

/** The setting that each option of a program is. */
const settings: ReadonlyMap<string, Option> = new Map(
  options
    .filter(({ field, ofRun }) => ofRun !== true && !ofProcesses.has(field))
    .map((option) => [renamed[option.field] ?? option.field, option]),
);

/** The settings that a program gives. Throws {@link OperatorError} that names an option of a wrong type. */
export function optionLayer({ log, ...given }: AgentOptions): Values {
  if (log !== undefined && typeof log !== "function") throw wrong("log", "a function", log);
  const values: Partial<Record<keyof Settings, unknown>> = {};
  for (const [name, value] of Object.entries(given)) {
    const option = settings.get(name);
    if (option === undefined) {
      const near = suggest(name, ["log", ...settings.keys()]);
      const hint = near === undefined ? "" : `, did you mean ${near}?`;
      throw new OperatorError(`there is no option ${JSON.stringify(name)}${hint}`);
    }
    if (value !== undefined) values[option.field] = settingOf(name, option, value);
  }
  return values as Values;
}

function settingOf(name: string, { kind }: Option, value: unknown): unknown {
  switch (kind) {
    case "text":
      if (typeof value === "string") return value;
      throw wrong(name, "a string", value);
    case "integer":
      if (Number.isSafeInteger(value) && (value as number) >= 0) return value;
      throw wrong(name, "a whole number, not negative", value);
    case "duration":
    case "limit":
      if (Number.isFinite(value) && (value as number) >= 0) return value;
      throw wrong(name, "a time in milliseconds, not negative", value);
    case "switch":
    case "toggle":
      if (typeof value === "boolean") return value;
      throw wrong(name, "a boolean", value);
    case "object":
      if (isObject(value)) return value;
      throw wrong(name, "an object", value);
    case "list":
      if (isTexts(value)) return value;
      throw wrong(name, "a list of strings", value);
    case "tags":
      if (isTextRecord(value)) return new Map(Object.entries(value));
      throw wrong(name, "an object of strings", value);
  }
}

/** Only numbers are shown: among the rest may be keys. */
function wrong(name: string, wanted: string, value: unknown): OperatorError {
  const found = typeof value === "number" ? `, not ${value}` : "";
  return new OperatorError(`the option ${JSON.stringify(name)} must be ${wanted}${found}`);
}
