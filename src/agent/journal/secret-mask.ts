/** What stands in the place of a secret. */
const mask = "***";

/** Of a secret that the beginning of a cut text shows, fewer characters of its end are let pass. */
const harmlessLength = 4;

/**
 * Takes the agent's own keys and tokens out of what goes on record. A script does not inherit them, but it
 * may read the agent's files, and what it writes is kept.
 * `isCut`: something before `text` was left out, and a secret may have begun there.
 */
export function withoutSecrets(text: string, known: readonly string[], isCut = false): string {
  // The longest first: one may be a part of another.
  const secrets = known.filter((one) => one !== "").sort((one, other) => other.length - one.length);
  const clean = secrets.reduce((rest, secret) => rest.replaceAll(secret, mask), text);
  if (!isCut) return clean;
  const shown = Math.max(0, ...secrets.map((secret) => tailAtStart(secret, clean)));
  return shown < harmlessLength ? clean : mask + clean.slice(shown);
}

/** How long an end of `secret` is with which `text` begins. */
function tailAtStart(secret: string, text: string): number {
  for (let length = secret.length - 1; length > 0; length -= 1) {
    if (text.startsWith(secret.slice(-length))) return length;
  }
  return 0;
}
