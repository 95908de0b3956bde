import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.js";
import {
  decodeFileLossless,
  decodeFileText,
  encodeFileText,
  stripBom,
} from "../../../../src/system/files/text-encoding.js";

const boms = fc.constantFrom([], [0xef, 0xbb, 0xbf], [0xff, 0xfe], [0xfe, 0xff]);

const text = '{"node_name": "Zürich 日本 🚦"}\r\n';
const utf16 = Buffer.from(text, "utf16le");

describe("decodeFileText", () => {
  test.for([
    { saved: "UTF-8", bytes: Buffer.from(text) },
    { saved: "UTF-8 with a BOM", bytes: Buffer.from(`\ufeff${text}`) },
    { saved: "UTF-16LE with a BOM", bytes: Buffer.from(`\ufeff${text}`, "utf16le") },
    { saved: "UTF-16BE with a BOM", bytes: Buffer.from(`\ufeff${text}`, "utf16le").swap16() },
  ])("decodes a file saved as $saved", ({ bytes }) => {
    expect(decodeFileText(bytes)).toBe(text);
  });

  test.for([
    {
      saved: "Latin-1",
      bytes: Buffer.from('{\n"node_name":\n"Zürich"}', "latin1"),
      says: /^line 3 is not valid UTF-8 \(possibly Windows-1252 or Latin-1\); save the file as UTF-8$/,
    },
    {
      saved: "UTF-16LE without a BOM",
      bytes: utf16,
      says: /UTF-16 without a .* save it as UTF-8/,
    },
    {
      saved: "UTF-16BE without a BOM",
      bytes: Buffer.from(utf16).swap16(),
      says: /UTF-16 without a byte-order mark/,
    },
    { saved: "a binary file", bytes: Buffer.from("\x7fELF\0\0\0"), says: /contains NUL bytes/ },
    {
      saved: "UTF-16 that ends in the middle of a character",
      bytes: Buffer.from(`\ufeff${text}`, "utf16le").subarray(0, -1),
      says: /NUL/,
    },
  ])(
    "rejects a file saved as $saved with an error that suggests a fix and does not quote the content",
    ({ bytes, says }) => {
      const decode = () => decodeFileText(bytes);
      expect(decode).toThrow(OperatorError);
      expect(decode).toThrow(says);
      expect(decode).not.toThrow(/rich|node/);
    },
  );

  test("returns text or throws OperatorError for arbitrary bytes", () => {
    fc.assert(
      fc.property(boms, fc.uint8Array({ maxLength: 40 }), (bom, bytes) => {
        try {
          decodeFileText(Buffer.from([...bom, ...bytes]));
        } catch (error) {
          expect(error).toBeInstanceOf(OperatorError);
        }
      }),
    );
  });
});

describe("decodeFileLossless and encodeFileText", () => {
  test("round-trips arbitrary bytes exactly", () => {
    fc.assert(
      fc.property(boms, fc.uint8Array({ maxLength: 60 }), (bom, rest) => {
        const bytes = Buffer.from([...bom, ...rest]);
        expect(encodeFileText(decodeFileLossless(bytes))).toEqual(bytes);
      }),
    );
  });

  test("keeps the original encoding when the text is edited", () => {
    const file = decodeFileLossless(Buffer.from("\ufeffold", "utf16le"));
    const changed = encodeFileText({ ...file, text: `${file.text} and new` });
    expect(changed).toEqual(Buffer.from("\ufeffold and new", "utf16le"));
  });

  test("switches to UTF-8 when the new text does not fit in Latin-1", () => {
    const { encoding } = decodeFileLossless(Buffer.from("Zürich", "latin1"));
    expect(encodeFileText({ text: "日本", encoding })).toEqual(Buffer.from("日本"));
  });
});

test("stripBom converts a file with a BOM to UTF-8 and leaves truncated UTF-8 unchanged", () => {
  expect(stripBom(Buffer.from("\ufeffleave\n", "utf16le"))).toEqual(Buffer.from("leave\n"));
  const truncated = Buffer.from([0xf0, 0x9f, 0x9a]);
  expect(stripBom(truncated)).toBe(truncated);
});
