import { deflateRawSync, inflateRawSync } from "node:zlib";
import type { Bytes } from "../base/units.ts";

/** Maximum decompressed size, far above that of any legitimate payload. */
const maxDecompressedBytes = 65_536;

/**
 * Deflates JSON so that it fits in a query response. `dictionary` is a preset dictionary with the
 * most frequent strings last, and must be identical on both sides.
 */
export function compressJson(json: string, dictionary: Bytes): Bytes {
  return deflateRawSync(json, { dictionary, level: 9 });
}

/**
 * Reverses {@link compressJson}. Returns undefined if the input is invalid or expands to more than
 * 64 KiB.
 */
export function decompressJson(compressed: Bytes, dictionary: Bytes): unknown {
  try {
    const text = inflateRawSync(compressed, { dictionary, maxOutputLength: maxDecompressedBytes });
    return JSON.parse(text.toString());
  } catch {
    return undefined;
  }
}
