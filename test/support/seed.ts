import fc from "fast-check";

/**
 * Importing this module fixes the fast-check seed, so that every run uses the same inputs. Set
 * SEED=n to change it.
 */
fc.configureGlobal({ seed: Number(process.env.SEED ?? 1) });

/**
 * Generates a character from any Unicode plane, including control characters. fast-check's built-in
 * `binary` unit is avoided because it takes a second of CPU time to initialise in each process.
 */
export const anyCharacter = fc
  .integer({ min: 0, max: 0x10_ffff - 0x800 })
  .map((code) => String.fromCodePoint(code < 0xd800 ? code : code + 0x800));
