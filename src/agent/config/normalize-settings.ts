import type { Settings } from "./settings.js";

/**
 * Settings for which surrounding whitespace can never be meaningful. A trailing line break is
 * common in values that come from a Kubernetes secret or a Windows env file. `rpcAuth` is not
 * listed, because clients can send a token with whitespace.
 */
const trimmedFields = [
  ...(["bind", "advertise", "interface", "mdnsInterface", "rpcAddr"] as const),
  ...(["encryptKey", "httpToken", "logLevel", "logFormat", "syslogFacility"] as const),
  ...(["profile", "restart", "stopSignal", "dnsDomain"] as const),
];

/** Settings whose valid values are all in lower case, and whose parsers expect that. */
const lowerCaseFields = ["profile", "restart"] as const;

/** Corrects the spelling of values that have only one possible meaning. */
export function normalizeSettings(settings: Settings): Settings {
  const normalized = { ...settings };
  // A blank value stays invalid, because an empty value would select a default.
  for (const field of trimmedFields) normalized[field] = settings[field].trim() || settings[field];
  for (const field of lowerCaseFields) normalized[field] = normalized[field].toLowerCase();
  return normalized;
}
