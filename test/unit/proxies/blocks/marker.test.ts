import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import {
  copyManagedBlocks,
  findManagedBlocks,
  replaceManagedBlocks,
} from "../../../../src/proxies/blocks/marker.ts";
import { anyCharacter } from "../../../support/arbitraries.ts";

const file = `backend web
  balance leastconn
  # gossipd begin web
  server old 10.0.0.9:80
  # gossipd end web
backend api
\t# gossipd begin api
\t# gossipd end api`;

test("finds each pool's block with its lines and indentation", () => {
  expect(findManagedBlocks(file, ["api", "web"])).toEqual([
    { name: "web", line: 3, indent: "  ", lines: ["  server old 10.0.0.9:80"] },
    { name: "api", line: 7, indent: "\t", lines: [] },
  ]);
});

test("indents new lines like the marker and preserves all other text", () => {
  const blocks = new Map([
    ["api", ["server s01 10.0.0.1:80", "", "server s02 10.0.0.2:80"]],
    ["web", []],
  ]);
  expect(replaceManagedBlocks(file, blocks)).toBe(`backend web
  balance leastconn
  # gossipd begin web
  # gossipd end web
backend api
\t# gossipd begin api
\tserver s01 10.0.0.1:80

\tserver s02 10.0.0.2:80
\t# gossipd end api`);
});

test("finds a marker directly after a byte order mark and keeps the mark", () => {
  const text = "\ufeff# gossipd begin web\n# gossipd end web\n";
  expect(replaceManagedBlocks(text, new Map([["web", ["a"]]]))).toBe(
    "\ufeff# gossipd begin web\na\n# gossipd end web\n",
  );
});

test("asks for UTF-8 instead of markers if the file was saved as UTF-16", () => {
  const text = Buffer.from(file, "utf16le").toString();
  expect(() => findManagedBlocks(text, ["web"], { file: "Caddyfile" })).toThrow(
    "Caddyfile: unsupported text encoding; save it as UTF-8",
  );
});

test("uses the line ending of the begin marker for new lines", () => {
  const text = "a\r\n  # gossipd begin\r\n  x\n  # gossipd end\r\n\rb\n";
  expect(replaceManagedBlocks(text, new Map([["web", ["y"]]]))).toBe(
    "a\r\n  # gossipd begin\r\n  y\r\n  # gossipd end\r\n\rb\n",
  );
});

describe("unnamed markers", () => {
  const unnamedMarkers =
    "# gossipd begin\n# gossipd end\n# gossipd begin generation\n# gossipd end generation\n";
  test("assigns markers without a pool name to the only pool and not to an optional block", () => {
    expect(findManagedBlocks(unnamedMarkers, ["web"]).map(({ name }) => name)).toEqual(["web"]);
    const blocks = new Map([
      ["web", ["a"]],
      ["generation", ["b"]],
    ]);
    expect(replaceManagedBlocks(unnamedMarkers, blocks, { optional: ["generation"] })).toBe(
      "# gossipd begin\na\n# gossipd end\n# gossipd begin generation\nb\n# gossipd end generation\n",
    );
    const withoutOptionalBlock = "# gossipd begin\n# gossipd end\n";
    expect(replaceManagedBlocks(withoutOptionalBlock, blocks, { optional: ["generation"] })).toBe(
      "# gossipd begin\na\n# gossipd end\n",
    );
  });
  test("rejects unnamed markers when there are two pools", () => {
    expect(() => findManagedBlocks(unnamedMarkers, ["web", "api"])).toThrow(
      "no managed block for web, api",
    );
  });
});

test.for([
  {
    text: "global\n",
    error:
      'f.cfg has no managed block for web; add the lines "# gossipd begin web" and "# gossipd end web" where the server list should be inserted',
  },
  {
    text: "x\n# gossipd begin web\n",
    error: 'f.cfg, line 2: "# gossipd begin web" has no matching "# gossipd end web"',
  },
  {
    text: "# gossipd end web\n# gossipd begin web\n",
    error: 'f.cfg, line 1: "# gossipd end web" has no matching "# gossipd begin web"',
  },
  {
    text: "# gossipd begin web\n# gossipd begin api\n# gossipd end api\n# gossipd end web\n",
    error:
      'f.cfg, line 2: "# gossipd begin api" is nested inside the block that starts on line 1; add "# gossipd end web" before it',
  },
  {
    text: "# gossipd begin web\n# gossipd end\n",
    error: 'f.cfg, line 2: "# gossipd end" does not match "# gossipd begin web" on line 1',
  },
  {
    text: "# gossipd begin web\n# gossipd end web\n# gossipd begin web\n# gossipd end web\n",
    error:
      'f.cfg, line 3: duplicate "# gossipd begin web" (first on line 1); remove one of the blocks',
  },
  {
    text: "# gossipd begin web\n# gossipd end web\n# gossipd begin\n# gossipd end\n",
    error:
      "f.cfg has two managed blocks for pool web, a named one on line 1 and an unnamed one on line 3; remove one",
  },
])("rejects invalid markers with: $error", ({ text, error }) => {
  expect(() => findManagedBlocks(text, ["web"], { file: "f.cfg" })).toThrow(
    new OperatorError(error),
  );
});

test.for(["a\nb", "a\r", "  # gossipd end web", "# gossipd begin"])(
  "rejects the block line %j, which contains a newline or a marker",
  (line) => {
    expect(() => replaceManagedBlocks(file, new Map([["web", [line]]]))).toThrow(
      "must be a single line",
    );
  },
);

test("replaceManagedBlocks preserves the bytes outside the markers and is idempotent", async () => {
  const end = fc.constantFrom("\n", "\r\n");
  const unmanaged = fc
    .array(fc.tuple(fc.string({ unit: anyCharacter, maxLength: 20 }), end), { maxLength: 4 })
    .map((lines) =>
      lines.map(([text, lineEnd]) => `${text.replace(/\n/g, "")}${lineEnd}`).join(""),
    );
  const indent = fc.constantFrom("", "  ", "\t", " \t ");
  const line = fc.constantFrom("", "server a 1.2.3.4:80", "# note", "\tx ");
  const lines = fc.array(line, { maxLength: 4 });
  await fc.assert(
    fc.property(
      fc.record({
        before: unmanaged,
        between: unmanaged,
        after: unmanaged,
        last: fc.constantFrom("", "}"),
      }),
      fc.record({ indent, end, old: lines, web: lines, api: lines }),
      ({ before, between, after, last }, { indent: space, end: lineEnd, old, web, api }) => {
        const block = (name: string, content: readonly string[]): string =>
          [`# gossipd begin ${name}`, ...content, `# gossipd end ${name}`]
            .map((blockLine) => (blockLine === "" ? lineEnd : `${space}${blockLine}${lineEnd}`))
            .join("");
        const buildFile = (webLines: readonly string[], apiLines: readonly string[]): string =>
          `${before}${block("web", webLines)}${between}${block("api", apiLines)}${after}${last}`;
        const blocks = new Map([
          ["api", api],
          ["web", web],
        ]);
        const once = replaceManagedBlocks(buildFile(old, []), blocks);
        expect(once).toBe(buildFile(web, api));
        expect(replaceManagedBlocks(once, blocks)).toBe(once);
      },
    ),
    { seed: 1 },
  );
});

test("copyManagedBlocks copies the managed blocks from another config and keeps the lines outside the markers", () => {
  const text = "mine\n  # gossipd begin web\n  server b\n  # gossipd end web\nnew\n";
  const source = "old\n# gossipd begin web\nserver a\n\n  # why\n# gossipd end web\n";
  expect(copyManagedBlocks(text, source, ["web"])).toBe(
    "mine\n  # gossipd begin web\n  server a\n\n    # why\n  # gossipd end web\nnew\n",
  );
  expect(copyManagedBlocks(text, text, ["web"])).toBe(text);
});
